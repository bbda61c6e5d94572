// SPDX-License-Identifier: Apache-2.0
// What the headers of a dead letter say about its failure.
import type { Message } from "../api";
import { dateTime, duration, plural } from "../format";
import { headersOf } from "./content";

export const DEAD_HEADER = "drmq-dead-";

export interface Failure {
  /** One line for a list. */
  summary: string;
  /** The reason of a nack, or the standard error of a command. */
  error: string | undefined;
  time: number | undefined;
  facts: [name: string, value: string][];
}

/** The first line of a reason, or the last one of a command's output or a traceback, leaving out stack frames. See job_error_line(). */
export function errorLine(text: string, isOutput: boolean): string | undefined {
  const lines = text.split("\n").filter(Boolean);
  const plain = lines.filter((line) => !/^(\s|\}$|Node\.js v)/.test(line));
  return (plain.length > 0 ? plain : lines).at(isOutput || text.startsWith("Traceback ") ? -1 : 0)?.trim() || undefined;
}

export function failureOf(message: Message): Failure | undefined {
  // The broker's headers come last, so they replace any of the same name.
  const headers = new Map(headersOf(message));
  const get = (name: string) => headers.get(DEAD_HEADER + name);
  const why = get("why");
  if (!message.topic.startsWith("dlq.") || why === undefined) return undefined;

  const [status, ttl, time] = [get("exit-status"), get("ttl-ms"), Number(get("time-ms")) || undefined];
  const error = (get("reason") ?? get("stderr"))?.trim() || undefined;
  const outcome = why === "failed" && get("failures") ? `failed ${plural(Number(get("failures")), "time")}` : why;
  const facts = {
    Outcome: outcome,
    "Exit status": status,
    "Dead-lettered": time && dateTime(time),
    Deliveries: get("deliveries"),
    Group: get("group"),
    Origin: `${get("topic")}, partition ${get("partition")}, offset ${[get("offset"), get("last-offset")].filter(Boolean).join(" to ")}`,
    Priority: get("priority"),
    "Time to live": ttl && duration(Number(ttl)),
  };
  return {
    summary: errorLine(get("reason") ?? get("stderr") ?? "", get("reason") === undefined) ?? (status ? `${outcome}, exit status ${status}` : outcome),
    error,
    time,
    facts: Object.entries(facts).filter((fact): fact is [string, string] => typeof fact[1] === "string"),
  };
}
