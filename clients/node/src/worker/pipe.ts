// SPDX-License-Identifier: Apache-2.0
// What the supervised worker and its children tell each other, as lines of JSON.
import type { Readable } from "node:stream";
import type { Address } from "../base/gateway.js";
import type { Message, Outcome } from "../jobs/job.js";
import type { Policy } from "../jobs/policy.js";
import type { Schedules } from "../jobs/schedules.js";
import type { Source } from "./worker.js";

/** `maxMemory` is in bytes, or 0 for no limit. Without `queues`, the worker serves all of the App. */
export type ChildOptions = { file: string; concurrency: number; maxMemory: number; queues?: string[] };
/** Describes the application to the parent, which never loads it. */
export type Manifest = {
  address: Address;
  hasOutbox: boolean;
  schedules: Schedules;
  sources: Source[];
  tasks: [string, Policy][];
};
/** From the parent, on descriptor 3. A job gets a new ticket each time it is sent to a child. */
export type Order =
  | { jobs: [ticket: number, queue: string, message: Message, startBy: number][] }
  | { lost: number }
  | { stop: number; reason: string; readBy?: number }
  | { exit: true };

/**
 * A message from the child, on descriptor 4. "late" means that a job whose "start" was reported did not run after all.
 * "held up" means that the child ignores an order to stop, because it read the order after its `readBy`.
 */
export type Report =
  | ["ready", Manifest]
  | ["start", ticket: number]
  | ["progress", ticket: number, text: string]
  | ["stopping", ticket: number]
  | ["held up", ticket: number]
  | ["late", ticket: number]
  | ["end", ticket: number, outcome: Outcome, ms: number]
  | ["full", bytes: number]
  | ["exit", reason: string, ticket: number | null];

/** Monotonic milliseconds that are the same in all processes. */
export function clock(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1000 + nanoseconds / 1e6;
}

/** An incomplete last line is dropped, because its writer was killed. */
export function readLines<T>(stream: Readable, handle: (lines: T[]) => void): void {
  let rest = "";
  stream
    .setEncoding("utf8")
    .on("error", () => {})
    .on("data", (chunk: string) => {
      const lines = chunk.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      handle(lines.map((line) => JSON.parse(line)));
    });
}
