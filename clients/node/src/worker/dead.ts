// SPDX-License-Identifier: Apache-2.0
// The onDead callbacks of an App, and their argument. letters.ts sends them.
import type { Codec } from "../base/codec.js";
import { PARENT_HEADER, encode, encodeData, parseData, withoutPrefix } from "../base/values.js";
import type { Client, Template } from "../jobs/client.js";
import type { Message } from "../jobs/job.js";

const DEAD_TYPE = "drmq.dead";
const HEADERS_MAX = 1000; // the gateway's limit for a job
const SMALL_HEADER_BYTES = 1000;
const TRACE_HEADERS = ["traceparent", "tracestate"];

/** @internal */
export const TEMPLATE = Symbol("template");

/** An item of the gateway's list of dead letters. */
export type Letter = Pick<Message, "partition" | "offset" | "value" | "headers"> & {
  id?: string | null;
  error?: string | null;
  stderr?: string | null;
  attempts: number;
  origin: { partition: number; offset: number };
};
/** A task that takes a DeadJob. */
export type DeadCallback = {
  /** The name of the task. */
  readonly name: string;
  /** Sends a job of the task. */
  send: (dead: DeadJob<never>) => unknown;
};
type Stored = { job: string; queue: string; id: string; own_id: string | null; error: string; attempts: number };

/** The argument of an onDead callback. The ids are those of `Job`. */
export class DeadJob<Args extends unknown[] = unknown[]> {
  /** The name of the task that has failed. */
  readonly task: string = "";
  /**
   * The arguments, as the task got them. If they cannot be decoded, they are the JSON that was sent. The list is empty
   * if they are too large to pass on.
   */
  readonly args = [] as unknown[] as Args;
  /** The error of the last attempt that failed. */
  readonly error: string = "";
  /** The number of attempts that the job has used. */
  readonly attempts: number = 1;
  /** The name of the job's queue. */
  readonly queue: string = "tasks";
  /** The job's position, as PARTITION:OFFSET. */
  readonly id: string = "0:0";
  /** The id that the job was sent with, if it has one. */
  readonly ownId?: string;

  constructor(fields: Partial<DeadJob<Args>>) {
    Object.assign(this, fields);
  }
}

/** The headers that a chained job can have. The trace comes first, because those beyond the limit are left out. */
function inheritedHeaders({ headers }: Letter): string[][] {
  const all = Object.entries(headers).flatMap(([name, values]) => {
    const value: unknown = Array.isArray(values) ? values.at(-1) : values;
    return typeof value === "string" && !/^drmq-/i.test(name) && !(name + value).includes("\0") ? [[name, value]] : [];
  });
  return all.sort(([a], [b]) => Number(TRACE_HEADERS.includes(b)) - Number(TRACE_HEADERS.includes(a)));
}

/**
 * Yields the letter, and then ever less of it with a description of what it lacks, in case its callback is too large.
 */
export function* reductions(letter: Letter, task: string): Generator<[Letter, lacks?: string]> {
  yield [letter];
  const headers = Object.fromEntries(
    inheritedHeaders(letter).filter((pair) => Buffer.byteLength(pair.join("")) <= SMALL_HEADER_BYTES),
  );
  const value = encode({ task, args: [] });
  yield [{ ...letter, headers }, "large headers"];
  yield [{ ...letter, headers, value }, "arguments and large headers"];
  yield [{ ...letter, headers: {}, value }, "arguments and headers"];
}

export function callbackFor(template: Template, queue: string, letter: Letter): Template {
  const id = `${letter.origin.partition}:${letter.origin.offset}`;
  const own = { ...template.headers, [PARENT_HEADER]: `${queue}/${id}` };
  const inherited = inheritedHeaders(letter).slice(0, Math.max(0, HEADERS_MAX - Object.keys(own).length));
  const value: Stored = {
    job: letter.value ?? "",
    queue,
    id,
    own_id: letter.id ?? null,
    error: letter.error ?? letter.stderr ?? "",
    attempts: letter.attempts,
  };
  const data = Object(parseData(template.value));
  data.args[0] = { $type: DEAD_TYPE, value };
  return { ...template, value: encodeData(data), headers: { ...Object.fromEntries(inherited), ...own } };
}

function restore(codec: Codec, prefixOf: (task: string) => string, stored: Stored): DeadJob {
  const { job, queue, id, own_id, error, attempts } = stored;
  const { task, args: sent = [], kwargs = {}, omitted = [] } = Object(parseData(job));
  let args: unknown[] = sent;
  try {
    if (Object.keys(kwargs).length > 0) args = [...args, kwargs];
    args = args.map((value, i) => (omitted.includes(i) ? undefined : codec.decode(value)));
  } catch {
    // Invalid arguments may be the reason why the job is dead.
  }
  return new DeadJob({ task, args, error, attempts, queue, id, ownId: withoutPrefix(own_id, prefixOf(task)) });
}

/** @internal */
export class OnDead {
  // The key undefined has the default.
  readonly #byTask = new Map<string | undefined, DeadCallback & { [TEMPLATE](parent: Client): Template }>();
  readonly #client: Client;

  constructor(client: Client, codec: Codec, prefixOf: (task: string) => string) {
    this.#client = client;
    const store = ({ task, args, ownId, ...facts }: DeadJob): Stored => ({
      ...facts,
      own_id: ownId === undefined ? null : prefixOf(task) + ownId,
      job: encodeData({ task, args: codec.encode(args) }),
    });
    codec.register<DeadJob, Stored>(DEAD_TYPE, DeadJob, store, (stored) => restore(codec, prefixOf, stored));
  }

  set(task: string | undefined, callback: DeadCallback): void {
    if (!(TEMPLATE in Object(callback))) throw new TypeError("onDead must be a task");
    if (callback.name === task) throw new TypeError(`Task ${task} cannot be its own onDead callback`);
    this.#byTask.set(task, Object(callback));
  }

  template(task: string): Template | null {
    const isCallback = [...this.#byTask.values()].some(({ name }) => name === task);
    return (
      (this.#byTask.get(task) ?? (isCallback ? undefined : this.#byTask.get(undefined)))?.[TEMPLATE](this.#client) ??
      null
    );
  }

  callbacks(tasks: string[]): [string, Template | null][] | undefined {
    return this.#byTask.size > 0 ? tasks.map((name) => [name, this.template(name)]) : undefined;
  }
}
