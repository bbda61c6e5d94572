// SPDX-License-Identifier: Apache-2.0
// The onDead callbacks of an App, and their argument. letters.ts sends them.
// If a callback cannot carry all of the job's arguments and headers, it names the letter, and its worker reads that.
import { createHash } from "node:crypto";
import type { Codec } from "../base/codec.js";
import { DrmqError, GatewayError } from "../base/errors.js";
import { PARENT_HEADER, encode, encodeData, parseData, withoutPrefix } from "../base/values.js";
import { type Client, type Template, topicPath } from "../jobs/client.js";
import type { Message, RunningJob } from "../jobs/job.js";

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
type Place = { topic: string; partition: number; offset: number; sha256: string };
type Stored = {
  job: string;
  queue: string;
  id: string;
  own_id: string | null;
  error: string;
  attempts: number;
  letter?: Place;
};

/** The argument of an onDead callback. The ids are those of `Job`. */
export class DeadJob<Args extends unknown[] = unknown[]> {
  /** The name of the task that has failed. */
  readonly task: string = "";
  /** The arguments, as the task got them. If they cannot be decoded, they are the JSON that was sent. */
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

const digest = (value: string) => createHash("sha256").update(value).digest("hex");

/** Returns the headers that a callback inherits. The trace headers come first, in case not all headers fit. */
function inheritedHeaders({ headers }: Pick<Message, "headers">): string[][] {
  const all = Object.entries(headers).flatMap(([name, values]) => {
    const value: unknown = Array.isArray(values) ? values.at(-1) : values;
    return typeof value === "string" && !/^drmq-/i.test(name) ? [[name, value]] : [];
  });
  return all.sort(([a], [b]) => Number(TRACE_HEADERS.includes(b)) - Number(TRACE_HEADERS.includes(a)));
}

export function callbackFor(template: Template, queue: string, letter: Letter, place?: Place): Template {
  const id = `${letter.origin.partition}:${letter.origin.offset}`;
  const value: Stored = {
    job: letter.value ?? "",
    queue,
    id,
    own_id: letter.id ?? null,
    error: letter.error ?? letter.stderr ?? "",
    attempts: letter.attempts,
    ...(place && { letter: place }),
  };
  const data = Object(parseData(template.value));
  data.args[0] = { $type: DEAD_TYPE, value };
  const headers = {
    ...Object.fromEntries(inheritedHeaders(letter)),
    ...template.headers,
    [PARENT_HEADER]: `${queue}/${id}`,
  };
  return { ...template, value: encodeData(data), headers };
}

/** Yields ever smaller callbacks for a letter in `topic`, in case the gateway rejects one as too large. */
export function* callbacksFor(
  template: Template,
  queue: string,
  letter: Letter,
  task: string,
  topic: string,
): Generator<Template> {
  const all = inheritedHeaders(letter);
  const room = Math.max(0, HEADERS_MAX - 1 - Object.keys(template.headers ?? {}).length);
  const valid = all.filter((pair) => !pair.join("").includes("\0")).slice(0, room);
  if (valid.length === all.length) yield callbackFor(template, queue, letter);
  const place = { topic, partition: letter.partition, offset: letter.offset, sha256: digest(letter.value ?? "") };
  const headers = Object.fromEntries(valid.filter((pair) => Buffer.byteLength(pair.join("")) <= SMALL_HEADER_BYTES));
  const value = encode({ task, args: [] });
  for (const part of [{ headers }, { headers, value }, { headers: {}, value }]) {
    yield callbackFor(template, queue, { ...letter, ...part }, place);
  }
}

/** Fills in an onDead callback that only refers to its dead letter, by reading the letter's value and headers. */
export function completeCallback(client: Client, job: RunningJob): Promise<void> | undefined {
  const first = Object(job.data).args?.[0];
  const dead: Stored | undefined = first?.$type === DEAD_TYPE ? first.value : undefined;
  return (
    dead?.letter &&
    readLetter(client, dead, dead.letter).then((letter) => {
      dead.job = letter.value ?? "";
      Object.assign(job.headers, { ...Object.fromEntries(inheritedHeaders(letter)), ...job.headers });
    })
  );
}

async function readLetter(
  client: Client,
  { id, queue }: Stored,
  { topic, partition, offset, sha256 }: Place,
): Promise<Message> {
  const problem = `onDead cannot read job ${id} of queue ${queue} from its dead letter`;
  const path = `${topicPath(topic)}/partitions/${Number(partition)}/consume?offset=${Number(offset)}&limit=1`;
  const reply = await client.request<{ messages: Message[] }>({ method: "GET", path }).catch((error: unknown) => {
    if (!(error instanceof GatewayError) || error.retriable) throw error;
    if (![401, 403].includes(error.status)) return undefined;
    throw new DrmqError(`${problem}. Its worker needs read on that queue and its group: ${error.message}`);
  });
  const letter = reply?.messages[0];
  // The digest is compared too, because after a purge the same offset can hold another letter.
  if (letter?.offset === offset && digest(letter.value ?? "") === sha256) return letter;
  throw new DrmqError(`${problem}, which has been deleted. Keep the letter of a large job until its callback has run`);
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
  // The callback of each task. The App's default callback has the key undefined.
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
