// SPDX-License-Identifier: Apache-2.0
// Sends jobs, declares schedules, and waits for results.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { GatewayError, JobFailed, NoResult, ResultTimeout, isRetriable } from "./errors.js";
import { type Call, Gateway, POLL_MS, RESPONSE_MS, backoff } from "./gateway.js";
import { type Bytes, type Duration, GROUP_HEADER, KEEP_HEADER, KEEP_MS_MAX } from "./values.js";
import { decodeResult, decodeText, encode, milliseconds, rejectOptions, takeBatch } from "./values.js";
import { type Handler, type WorkOptions, Worker } from "./worker.js";

const BATCH_BYTES = 1 << 20;
const SOCKETS_MAX = 128;
// Further callers of result() poll without waiting, so that connections stay free.
const LONG_POLLS_MAX = SOCKETS_MAX / 2;

export interface QueueOptions {
  /** The default is DRMQ_URL, or else http://127.0.0.1:8080. */
  url?: string;
  /** The default is DRMQ_TOKEN. */
  token?: string;
  /** A file of the CAs to trust for HTTPS. The default is DRMQ_CA, or else Node's own CAs. */
  ca?: string;
  /** The consumer group of the workers. The default is "workers". If it is set, only that group decides results. */
  group?: string;
  /** How long a failed send is repeated. The default is 30 s. */
  timeout?: Duration;
}

export interface SendOptions {
  /** If a job with this id was sent before, that one is returned instead. */
  id?: string;
  key?: string;
  delay?: Duration;
  /** 0 to 3; higher goes first. */
  priority?: number;
  /** How long the handler's return value is stored. By default it is not. */
  keepResult?: Duration;
}

export interface NewJob<Data> extends SendOptions {
  data: Data;
}

export interface ScheduleOptions extends Pick<SendOptions, "key" | "priority"> {
  cron?: string;
  zone?: string;
  every?: Duration;
}

interface ResultOptions {
  timeout?: Duration;
  signal?: AbortSignal;
}

export interface SentJob<Result> {
  /** PARTITION:OFFSET, as in the tools. */
  readonly id: string;
  /** Whether the queue already had the job. */
  readonly duplicate: boolean;
  /** Waits for the handler's return value. Throws JobFailed, NoResult, ResultTimeout or GatewayError. */
  result(options?: ResultOptions): Promise<Result>;
}

interface ResultReply {
  state: string;
  value: Bytes;
  error: Bytes;
  exit_status?: number;
}

function messageOf(job: NewJob<unknown>, needsId = false, group?: string): object {
  if (typeof job !== "object" || !("data" in job)) throw new TypeError('Each job must be an object with "data"');
  const { data, id, key, delay, priority, keepResult, ...unknown } = job;
  rejectOptions(unknown);
  const keep = keepResult === undefined ? undefined : String(milliseconds("keepResult", keepResult, 1, KEEP_MS_MAX));
  return {
    value: encode(data),
    dedup_id: id ?? (needsId ? randomUUID() : undefined),
    key,
    priority,
    delay_ms: (delay && milliseconds("delay", delay)) || undefined,
    headers: keep && { [KEEP_HEADER]: keep, [GROUP_HEADER]: group },
  };
}

function ignoring(...statuses: number[]): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof GatewayError && statuses.includes(error.status))) throw error;
  };
}

/** A topic, and the consumer group of its workers. */
export class Queue<Data = unknown, Result = unknown> {
  readonly group: string;
  readonly #connect: () => Gateway;
  readonly #gateway: Gateway;
  readonly #path: string;
  readonly #timeout: number;
  readonly #resultGroup?: string;
  #created?: Promise<void>;
  #longPolls = 0;

  constructor(readonly name: string, options: QueueOptions = {}) {
    const { env } = process;
    const { url = env.DRMQ_URL, token = env.DRMQ_TOKEN, ca = env.DRMQ_CA, group, timeout = "30s", ...unknown } = options;
    rejectOptions(unknown);
    this.group = group ?? "workers";
    this.#resultGroup = group;
    this.#connect = () => new Gateway(url || "http://127.0.0.1:8080", token, SOCKETS_MAX, ca);
    this.#gateway = this.#connect();
    this.#path = `/topics/${encodeURIComponent(name)}`;
    this.#timeout = milliseconds("timeout", timeout);
  }

  async send(data: Data, options: SendOptions = {}): Promise<SentJob<Result>> {
    return (await this.sendMany([{ ...options, data }]))[0];
  }

  /** After an error, some of the jobs may be stored. */
  async sendMany(jobs: readonly NewJob<Data>[]): Promise<SentJob<Result>[]> {
    // Either ids or an idempotency key make a request safe to repeat, and it cannot have both.
    const hasIds = jobs.some((job) => job.id !== undefined);
    const messages = jobs.map((job) => encode(messageOf(job, hasIds, this.#resultGroup)));
    const sent = [];
    while (messages.length > 0) {
      await this.#create();
      const { results } = await this.#request<{ results: { partition: number; offset: number; duplicate?: true }[] }>({
        method: "POST",
        path: `${this.#path}/produce`,
        body: `[${takeBatch(messages, BATCH_BYTES, String).join()}]`,
        idempotencyKey: hasIds ? undefined : randomUUID(),
      });
      for (const { partition, offset, duplicate } of results) sent.push(this.#sent(`${partition}:${offset}`, duplicate));
    }
    return sent;
  }

  /** Returns the job with this `SentJob.id`, for example in another process. */
  job(id: string): SentJob<Result> {
    if (!/^\d+:\d+$/.test(id)) throw new RangeError(`"${id}" is not the id of a sent job, which is PARTITION:OFFSET`);
    return this.#sent(id);
  }

  /** Adds a recurring job, or changes this queue's of that name. The same definition changes nothing. */
  async schedule(name: string, data: Data, { cron, zone, every, ...options }: ScheduleOptions): Promise<void> {
    const times = { cron, zone, every: every === undefined ? undefined : `${milliseconds("every", every)}ms` };
    const body = encode({ ...messageOf({ ...options, data }), ...times, topic: this.name });
    await this.#create();
    await this.#request({ method: "PUT", path: `/schedules/${encodeURIComponent(name)}`, body });
  }

  /** Removes a schedule of this queue, if it exists. */
  async unschedule(name: string): Promise<void> {
    const path = `/schedules/${encodeURIComponent(name)}?topic=${encodeURIComponent(this.name)}`;
    await this.#request({ method: "DELETE", path }).catch(ignoring(404));
  }

  /** Runs the handler for each job. It resolves after SIGTERM, SIGINT or `options.signal`, once the running jobs are finished. */
  async work(handler: Handler<Data, Result>, options: WorkOptions = {}): Promise<void> {
    const path = `/consumer-groups/${encodeURIComponent(this.group)}${this.#path}`;
    await new Worker(this.#connect(), path, handler as Handler<unknown, unknown>, options).run();
  }

  #request<T>(call: Call): Promise<T> {
    return this.#gateway.retry(call, this.#timeout);
  }

  /** Creates a missing topic so that it deletes finished jobs, if the user may. */
  #create(): Promise<void> {
    const create = async () => {
      if (await this.#request({ method: "GET", path: this.#path }).catch(ignoring(403, 404))) return;
      const body = encode({ num_partitions: 1, cleanup: "acked" });
      await this.#request({ method: "POST", path: this.#path, body }).catch(ignoring(401, 403, 409));
    };
    return (this.#created ??= create().catch((error: unknown) => {
      this.#created = undefined;
      throw error;
    }));
  }

  #sent(id: string, duplicate = false): SentJob<Result> {
    return { id, duplicate, result: (options = {}) => this.#result(id, options) };
  }

  async #poll(id: string, left: number, signal?: AbortSignal): Promise<ResultReply> {
    const wait = this.#longPolls < LONG_POLLS_MAX ? Math.ceil(Math.min(POLL_MS, left)) : 0;
    const path = `${this.#path}/partitions/${id.replace(":", "/results/")}?wait_ms=${wait}`;
    if (wait > 0) this.#longPolls++;
    try {
      return await this.#gateway.once({ method: "GET", path, timeout: Math.min(wait + RESPONSE_MS, left + 5000), signal });
    } finally {
      if (wait > 0) this.#longPolls--;
    }
  }

  async #result(id: string, options: ResultOptions): Promise<Result> {
    if (typeof options !== "object") throw new TypeError('result() takes options such as { timeout: "30s" }');
    const { timeout, signal, ...unknown } = options;
    rejectOptions(unknown);
    const deadline = timeout === undefined ? Infinity : performance.now() + milliseconds("timeout", timeout);
    const left = () => Math.max(0, deadline - performance.now());
    const name = `Job ${id} of queue ${this.name}`;
    for (let round = 0; ; round++) {
      signal?.throwIfAborted();
      const reply = await this.#poll(id, left(), signal).catch(async (error: unknown) => {
        if (!isRetriable(error) || left() === 0) throw error;
        await backoff(round, signal);
      });
      if (!reply) continue;
      const status = reply.exit_status ? ` with exit status ${reply.exit_status}` : "";
      if (reply.state === "done") return decodeResult(reply.value) as Result;
      if (reply.state === "dead") throw new JobFailed(`${name} failed${status}: ${decodeText(reply.error)}`);
      if (reply.state !== "pending") throw new NoResult(`${name} has no result: ${decodeText(reply.error)}`);
      if (left() === 0) throw new ResultTimeout(`${name} has not ended in time`);
      await sleep(Math.min(1000, 25 * 2 ** round, left()));
    }
  }
}
