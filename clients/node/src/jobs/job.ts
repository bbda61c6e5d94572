// SPDX-License-Identifier: Apache-2.0
// A job as its handler sees it, and the outcome of running it.
import { AsyncLocalStorage } from "node:async_hooks";
import { inspect, types } from "node:util";
import { DrmqError, PermanentFailure, Retry, Snooze, SoftTimeout, soleError } from "../base/errors.js";
import {
  BATCH_HEADER,
  KEEP_HEADER,
  KEEP_MS_MAX,
  PARENT_HEADER,
  UNSTORED,
  encode,
  encodeData,
  parseData,
  withoutPrefix,
} from "../base/values.js";
import type { Client, NewMessage, SendOptions, Template } from "./client.js";
import { type Policy, delayOf } from "./policy.js";
import { isFromStop, signalsAreKnown } from "./programs.js";
import { describe } from "./reason.js";
import type { Headers } from "./trace.js";

export const RESULT_BYTES_MAX = 200_000;
const PROGRESS_BYTES_MAX = 1024;
const PROGRESS_MS = 100;
const DECLINE_MS_MAX = 60_000;
const QUICK_DECLINES = 20; // the broker's DECLINES_REPORTED depends on it

/** @internal */
export const CLIENT = Symbol("client");

/** Any JSON is stored, and the dashboard shows these fields. */
export type Progress = {
  /** The amount of work that is finished. */
  done?: number;
  /** The amount of work in all. */
  total?: number;
  /** A short text about the current step. */
  message?: string;
  [other: string]: unknown;
};

/** The part of a `Queue` that `Job.chain` needs. */
export interface Destination<Data> {
  /** The name of the queue's topic. */
  readonly name: string;
  /** The consumer group of the workers. */
  readonly group: string;
  /** @internal */
  readonly [CLIENT]: Client;
  /** Stores a job, whose data is sent as JSON. */
  send(data: Data): unknown;
}

/** A running job. The handler of a plain queue gets it as its argument, and a task from `currentJob`. */
export interface Job<Data> {
  /** PARTITION:OFFSET, as in the tools. */
  readonly id: string;
  /** The id that it was sent with. The tools show it after the name of its task. */
  readonly ownId?: string;
  /** The name of the job's queue. */
  readonly queue: string;
  /** The job's value, decoded from JSON. */
  readonly data: Data;
  /** The job's key, such as a customer. A queue can order or limit its jobs by key. */
  readonly key: string | null;
  /** The job's headers, as text. */
  readonly headers: Headers;
  /** Counts from 1, and rises only after a failure. */
  readonly attempt: number;
  /** Whether a failure now makes a dead letter. It is undefined in a plain worker without the option `attempts`. */
  readonly isLastAttempt?: boolean;
  /** Counts from 1, and also rises if a worker has returned the job without running it. */
  readonly delivery: number;
  /** The number of times that a handler has snoozed the job. */
  readonly snoozes: number;
  /** Aborted if the lease has ended or could not be extended in time, at a time limit, or if the job is cancelled. */
  readonly signal: AbortSignal;
  /** Reports up to 1024 bytes of JSON to the sender and the dashboard. It is cheap to call often. */
  progress(progress: Progress): void;
  /** Sends a further job if this one succeeds, atomically with its acknowledgement. */
  chain<Next>(queue: Destination<Next>, data: Next, options?: SendOptions): void;
}

/** The running job of a task, which hooks and `currentJob` provide. */
export type TaskJob = Job<unknown> & {
  /** The name of the job's task. */
  readonly task: string;
};

export interface Message {
  partition: number;
  offset: number;
  id?: string;
  /** Absent for the jobs of a capture, which have no history. */
  due_at?: number;
  key?: string | null;
  value?: string | null;
  headers: Record<string, unknown>;
  delivery: number;
  /** Absent if a test calls the task directly. Such a job never runs out of attempts. */
  attempt?: number;
  snoozes?: number;
  crashed?: boolean;
  /** The broker must know of the start before the job runs. */
  confirm?: boolean;
  /** With `confirm`: whether it is the group's last attempt. A gateway of DRMQ 0.10.0 omits it. */
  last_attempt?: boolean;
  lease: string;
}

/**
 * How an attempt is reported. `fields`, `result` and `followUps` are JSON text. Jobs with the same route and fields
 * share a request.
 */
export type Outcome = {
  route: "ack" | "nack" | "release";
  fields?: string;
  /** The reason of a nack, as plain text. */
  reason?: string;
  result?: string;
  followUps?: string;
  log?: string;
  isDeclined?: boolean;
  isSnoozed?: boolean;
  /** The job is dead-lettered because its task has no attempt left. */
  isExhausted?: boolean;
  /** A stop signal has reached the job's programs or its process. */
  isExcusable?: boolean;
  /** A nack after the soft timeout has fired. */
  isTimedOut?: boolean;
};
export const RELEASE: Outcome = { route: "release" };
export const CANCELLED: Outcome = { route: "nack", fields: ',"reason":"The job was cancelled while it was running"' };

/** The code that runs jobs. `perform` never throws, and sets the job's policy before it calls the handler. */
export type Performer = {
  client: Client;
  perform(job: RunningJob): Promise<Outcome>;
  onDead?(task: string): Template | null;
};

/** This worker cannot run the job, but a newer one may. */
export class UnknownTask extends DrmqError {}

/** The delay doubles only late, because a job can return to an old worker many times before it reaches a new one. */
export function declineDelay(delivery: number): number {
  return Math.min(1000 * 2 ** Math.max(0, delivery - QUICK_DECLINES), DECLINE_MS_MAX);
}

function decline({ delivery }: Message, { message }: UnknownTask): Outcome {
  const delay_ms = declineDelay(delivery);
  return {
    route: "nack",
    fields: `,"delay_ms":${delay_ms}`,
    reason: Buffer.from(message).toString("utf8", 0, 1020),
    isDeclined: true,
    log: `is left to another worker, and is due again in ${delay_ms / 1000} s: ${message}`,
  };
}

export function failure(policy: Policy, message: Message, text: string, error?: unknown): Outcome {
  const attempt = message.attempt ?? message.delivery;
  const reject = error instanceof PermanentFailure || attempt >= (policy.attempts ?? Infinity);
  const delay_ms = reject ? undefined : delayOf(policy, attempt, error);
  const isPlain = !types.isNativeError(error) || text === error.message;
  const reason = Buffer.from((isPlain ? text : describe(error, 1020)).replaceAll("\0", " ")).toString("utf8", 0, 1020);
  const next = reject
    ? ", and is a dead letter"
    : delay_ms === undefined
      ? ""
      : `, and is due again in ${delay_ms / 1000} s`;
  const isExcusable =
    error !== undefined && !(error instanceof Retry || error instanceof PermanentFailure) && isFromStop(error);
  return {
    route: "nack",
    fields: `,${encode({ reject, delay_ms }).slice(1, -1)}`,
    reason,
    log: `failed in attempt ${attempt}${next}: ${text}`,
    isExcusable,
    isExhausted: reject && !(error instanceof PermanentFailure),
  };
}

export const runningJobs = new AsyncLocalStorage<RunningJob>();

export class RunningJob implements Job<unknown> {
  readonly id: string;
  readonly key: string | null;
  readonly attempt: number;
  readonly delivery: number;
  readonly snoozes: number;
  data: unknown;
  /** The name of the task, if the job has one. */
  task = "";
  idPrefix = "";
  /** The queues that the job's worker serves. */
  workerQueues: readonly string[] = [];
  policy: Policy = {};
  /** It was asked to stop, so its outcome is discarded. */
  isStopped = false;
  readonly #client: Client;
  readonly #report: (progress: string) => void;
  #controller?: AbortController; // made on demand, because it costs more than the rest of a job
  #headers?: Headers;
  #followUps?: { jobs: string[]; batches: Promise<string>[] };
  #progress?: { text: string; sentAt: number; timer?: NodeJS.Timeout };
  #hasEnded = false;
  #isTimedOut = false;

  constructor(
    readonly message: Message,
    readonly queue: string,
    client: Client,
    report: (progress: string) => void,
  ) {
    this.id = `${message.partition}:${message.offset}`;
    this.key = message.key ?? null;
    this.attempt = message.attempt ?? message.delivery;
    this.delivery = message.delivery;
    this.snoozes = message.snoozes ?? 0;
    this.#client = client;
    this.#report = report;
  }

  get ownId(): string | undefined {
    return withoutPrefix(this.message.id, this.idPrefix);
  }

  get isLastAttempt(): boolean | undefined {
    const attempts = this.policy.attempts ?? this.policy.groupAttempts;
    return attempts ? this.attempt >= attempts : undefined;
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  /** Of a repeated header the last value counts, and one that is not text is left out. */
  get headers(): Headers {
    return (this.#headers ??= Object.fromEntries(
      Object.entries(this.message.headers).flatMap(([name, value]) => {
        const last: unknown = Array.isArray(value) ? value.at(-1) : value;
        // The parent header is hidden, because a handler that copies its headers to another job would copy it too.
        return typeof last === "string" && name !== PARENT_HEADER ? [[name, last]] : [];
      }),
    ));
  }

  abort(reason: string): void {
    (this.#controller ??= new AbortController()).abort(new DrmqError(`Job ${this.id} ${reason}`));
  }

  /** Calls the handler, and aborts the signal at the soft time limit. The handler's outcome still counts. */
  async limit(handler: () => unknown): Promise<unknown> {
    const abort = () => {
      this.#isTimedOut = true;
      (this.#controller ??= new AbortController()).abort(new SoftTimeout("The job exceeded its soft time limit"));
    };
    const timer = setTimeout(abort, this.policy.softTimeout);
    try {
      return await handler();
    } catch (error) {
      const { name, cause } = Object(error); // Node's functions wrap the reason of a signal
      throw name === "AbortError" && cause instanceof SoftTimeout ? cause : error;
    } finally {
      clearTimeout(timer);
    }
  }

  stop(reason: string): void {
    this.isStopped = true;
    this.abort(reason);
  }

  readonly progress = (progress: Progress): void => {
    const text = encodeData(progress);
    const size = Buffer.byteLength(text);
    if (size > PROGRESS_BYTES_MAX) {
      throw new RangeError(`The progress has ${size} bytes, and the limit is ${PROGRESS_BYTES_MAX}`);
    }
    const state = Object.assign((this.#progress ??= { text, sentAt: -Infinity }), { text });
    const send = () => {
      clearTimeout(state.timer);
      Object.assign(state, { timer: undefined, sentAt: performance.now() });
      if (!this.#hasEnded) this.#report(state.text);
    };
    if (performance.now() > state.sentAt + PROGRESS_MS) send();
    else state.timer ??= setTimeout(send, PROGRESS_MS).unref();
  };

  readonly chain = <Next>(queue: Destination<Next>, data: Next, options: SendOptions = {}): void => {
    this.addFollowUp(queue[CLIENT], queue.name, queue[CLIENT].message({ ...options, data }));
  };

  addFollowUp(client: Client, topic: string, message: NewMessage): void {
    const parent = "due_at" in this.message && {
      headers: { ...message.headers, [PARENT_HEADER]: `${this.queue}/${this.id}` },
    };
    this.followUps(client, topic).jobs.push(encode({ ...message, ...parent, topic }));
  }

  /** `batches` are still being uploaded. */
  followUps(client: Client, topic: string): { jobs: string[]; batches: Promise<string>[] } {
    if (this.#hasEnded) throw new DrmqError(`Job ${this.id} has ended, so it cannot chain jobs. Is an await missing?`);
    client.checkFollows(this.#client, topic);
    return (this.#followUps ??= { jobs: [], batches: [] });
  }

  /** Whether this job's own worker serves that queue, so that a wait for one of its jobs could deadlock the worker. */
  wouldBlock(client: Client, topic: string): boolean {
    const isSameGroup = client.group === this.#client.group && client.hasClusterOf(this.#client);
    return !this.#hasEnded && isSameGroup && this.workerQueues.includes(topic);
  }

  parse(): this {
    try {
      this.data = parseData(this.message.value ?? "");
    } catch (error) {
      throw new PermanentFailure(`The job is not JSON: ${error}`);
    }
    return this;
  }

  /** Called when a task gets the objects in `data` as its arguments. `data` is decoded again if it is read later. */
  forgetData(): void {
    const set = (value: unknown) => Object.defineProperty(this, "data", { value, writable: true }).data;
    Object.defineProperty(this, "data", { get: () => set(parseData(this.message.value ?? "")), set });
  }

  /** `convert` prepares the return value for JSON, if it is stored. */
  async run(handler: () => unknown, convert = (value: unknown) => value): Promise<Outcome> {
    try {
      const kept = this.#keep(await handler(), convert);
      this.#hasEnded = true;
      if (!this.#followUps) return { route: "ack", ...kept };
      const { jobs, batches } = this.#followUps;
      return {
        route: "ack",
        ...kept,
        followUps: `{"jobs":[${jobs.join()}],"batches":[${(await Promise.all(batches)).join()}]}`,
      };
    } catch (thrown) {
      const error = soleError(thrown);
      this.#hasEnded = true;
      if (error instanceof UnknownTask) return decline(this.message, error);
      if (error instanceof Snooze) {
        return {
          route: "nack",
          fields: `,"snooze":true,"delay_ms":${error.after}`,
          isSnoozed: true,
          isTimedOut: this.#isTimedOut,
          log: `is snoozed for ${error.after / 1000} s`,
        };
      }
      const isPlanned = error instanceof Retry && error.cause === undefined;
      await signalsAreKnown();
      const outcome = failure(this.policy, this.message, isPlanned ? error.message : inspect(error), error);
      outcome.isTimedOut = this.#isTimedOut;
      return outcome;
    }
  }

  /**
   * Encodes the result if the sender has asked for it. If it cannot be stored, the reason is stored instead. The job
   * does not fail then, because its work is done.
   */
  #keep(returned: unknown, convert: (value: unknown) => unknown): Pick<Outcome, "result" | "log"> | undefined {
    const keep = KEEP_HEADER in this.message.headers ? this.headers[KEEP_HEADER] : "";
    if (!/^[1-9]\d{0,18}$/.test(keep)) return undefined;
    let value, problem;
    try {
      value = encodeData(convert(returned));
      const size = Buffer.byteLength(value);
      if (size > RESULT_BYTES_MAX) problem = `The result has ${size} bytes, and the limit is ${RESULT_BYTES_MAX}`;
    } catch (error) {
      problem = `The result is not JSON: ${error}`;
    }
    if (problem) value = encode({ $type: UNSTORED, value: problem.slice(0, 1000) });
    const result = encode({ value, keep_ms: Math.min(Number(keep), KEEP_MS_MAX) });
    // Nothing is logged for a job of a batch, because a batch stores every result, even if nobody reads it.
    const isLogged = problem && !(BATCH_HEADER in this.headers);
    return isLogged ? { result, log: `has succeeded, but has no result: ${problem}` } : { result };
  }
}
