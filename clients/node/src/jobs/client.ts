// SPDX-License-Identifier: Apache-2.0
// The connection of a Queue or an App, and the sending of jobs.
import { randomUUID } from "node:crypto";
import { resolve } from "node:path";
import type { Codec } from "../base/codec.js";
import { DrmqError, GatewayError, ignoring, isRetriable } from "../base/errors.js";
import { type Address, type Call, Gateway, REQUEST_BYTES } from "../base/gateway.js";
import {
  DELAY_MS_MAX,
  type Duration,
  GROUP_HEADER,
  KEEP_HEADER,
  KEEP_MS_MAX,
  type Time,
  asId,
  asText,
  encode,
  encodeData,
  epochMs,
  isTime,
  milliseconds,
  rejectOptions,
  takeBatch,
} from "../base/values.js";
import type { Performer, RunningJob } from "./job.js";
import { Joiner, type Position, type Route } from "./joining.js";
import type { Sent } from "./results.js";
import { type Headers, traceHeaders } from "./trace.js";

export const SOCKETS_MAX = 128;
const LOOKUP_MS = 3000; // the timeout of the request for a queue's size limit
const LOOPBACK = /^https?:\/\/(127\.[\d.]+|localhost|\[::1\])([:/]|$)/;
/** The gateways that drmq/testing is running for this process. */
export const testUrls = new Set<string | undefined>();
/** After drmq/testing has emptied a running node, queues must create their topics again. */
export const testServer = { emptied: 0 };

/** The capture of a unit test, which takes the place of every gateway. */
export const capturing: {
  connection?: ReturnType<typeof connect>;
  run?: Runner;
  recordRows?: (queue: string, rows: NewMessage[], ids: string[]) => void;
} = {};
/** The codec and the runner of each task that was sent during a capture, by `taskKey`. */
export const capturedTasks = new Map<string, { codec: Codec; performer?: Performer }>();
/** The key includes the queue, because Apps with different queues can have tasks of the same name. */
export const taskKey = (queue: string, task: string | undefined) => JSON.stringify([queue, task]);
type Runner = (
  client: Client,
  queue: string,
  data: unknown,
  call: (job: RunningJob) => Promise<unknown>,
) => Promise<unknown>;

/** How a Queue or an App connects to DRMQ. */
export interface QueueOptions {
  /** One gateway, or a list of them. The default is DRMQ_URL, or else http://127.0.0.1:8080. */
  url?: string | readonly string[];
  /** The token with which to log in. The default is DRMQ_TOKEN. */
  token?: string;
  /** A file with the token, which is read again when it changes. The default is DRMQ_TOKEN_FILE. */
  tokenFile?: string;
  /** A file of the CAs to trust for HTTPS. The default is DRMQ_CA, or else Node's own CAs. */
  ca?: string;
  /** The consumer group of the workers. The default is "workers". If it is set, only that group decides results. */
  group?: string;
  /** How long a failed send is repeated. The default is 30 s. */
  timeout?: Duration;
}

/** The options for sending one job. */
export interface SendOptions {
  /** If a job with this id was sent before, that one is returned instead. */
  id?: string;
  /** The id counts only while that job is unfinished. */
  untilFinished?: boolean;
  /** This job takes the place of the one with its id if that waits, and runs after it if it is running. */
  replace?: boolean;
  /** With `replace`, the job is due at most this long after the first send that it has replaced. */
  maxWait?: Duration;
  /** The job's key, such as a customer. A queue can order or limit its jobs by key. */
  key?: string;
  /** How long the job waits before it is due. */
  delay?: Duration;
  /** When the job is due, in place of a delay. */
  startAt?: Time;
  /** No attempt starts after this time. A duration counts from when the job is due. */
  expires?: Duration | Time;
  /** 0 to 3; higher goes first. */
  priority?: number;
  /** How long the handler's return value is stored. By default it is not. */
  keepResult?: Duration;
  /** Text for the handler and the hooks. Names must not start with "drmq-". */
  headers?: Headers;
}

/** A job with its options, for `Queue.sendMany`. */
export interface NewJob<Data> extends SendOptions {
  /** The job's value, which is sent as JSON. */
  data: Data;
}

/** The times of a recurring job, and the options of each occurrence. */
export interface ScheduleOptions extends Pick<SendOptions, "key" | "priority" | "keepResult" | "headers"> {
  /** A cron expression, such as "0 3 * * *". */
  cron?: string;
  /** The time zone of `cron`, such as "Europe/Berlin". */
  zone?: string;
  /** A fixed interval between jobs, in place of `cron`. */
  every?: Duration;
  /** Skips an occurrence while the previous job is unfinished. If it is omitted, the present setting stays. */
  noOverlap?: boolean;
  /** No attempt starts later than this after the occurrence. */
  expires?: Duration;
}

/** A job as the gateway takes it. */
export type NewMessage = {
  value: string;
  dedup_id?: string;
  replace?: true;
  key?: string;
  priority?: number;
  headers?: object;
} & Partial<Record<"delay_ms" | "deliver_at_ms" | "ttl_ms" | "expires_at_ms" | "max_wait_ms", number>>;

/** The message of an onDead callback, with null as its first argument. */
export type Template = NewMessage & { topic: string };

const connect = (address: Address) => ({
  address,
  gateway: new Gateway(address, SOCKETS_MAX),
  created: new Map<string, Promise<void>>(),
  sizeLimits: new Map<string, number>(),
});
/** The jobs of a request must agree in these options. */
type Kind = { hasIds: boolean } & Pick<SendOptions, "untilFinished" | "replace">;
export const topicPath = (topic: string) => `/topics/${encodeURIComponent(topic)}`;

/**
 * Returns a copy of one request's error whose counts and results cover all `total` jobs of the call. The gateway
 * describes only the `posted` jobs of the failed request. `earlier` has the results of those before it.
 */
function withCount(
  error: GatewayError,
  earlier: object[],
  posted: number,
  total: number,
  hasIds: boolean,
): GatewayError {
  const known: unknown[] = earlier.concat(Array.isArray(error.problem.results) ? error.problem.results : []);
  const results = Array.from({ length: total }, (_, i) => known[i] ?? null);
  const count = results.filter(Boolean).length;
  const invalid = /Invalid message (\d+), on line \d+(: .*) Nothing was sent\.$/s.exec(error.message);
  if (invalid && earlier.length === 0) {
    return new GatewayError(error.message, error.status, { ...error.problem, count, results });
  }
  const cause = invalid
    ? `${error.message.slice(0, invalid.index)}Invalid message ${earlier.length + Number(invalid[1])}${invalid[2]}`
    : error.message;
  // The gateway does not list the stored jobs if they have ids.
  const doubtful = !invalid && (hasIds || error.retriable) ? earlier.length + posted - count : 0;
  const doubt = doubtful > 0 ? `, and up to ${doubtful} more may be` : "";
  const detail = `${cause.replace(/\.$/, "")}. ${count} of the ${total} jobs were stored${doubt}`;
  return Object.assign(new GatewayError(detail, error.status, { ...error.problem, detail, count, results }), {
    retriable: error.retriable,
  });
}

function sentOf(topic: string, job: SendOptions, position: Position): Sent {
  const { partition, offset, duplicate = false, replaced_other_task } = position;
  if (replaced_other_task) process.emitWarning(replacedTaskWarning(topic, asText(job.id)));
  return { id: `${partition}:${offset}`, duplicate, replaces: job.replace ? asText(job.id) : undefined };
}

export class Client {
  readonly group: string;
  longPolls = 0;
  /** The queues for which this process has workers, so that it knows their group. */
  readonly served = new Set<string>();
  /**
   * The queues that are known to get tasks. If such a queue is created without a declared group, it keeps its jobs for
   * the default group ("guessed group" in drmq(7)).
   */
  readonly taskQueues = new Set<string>();
  readonly #joiner = new Joiner();
  readonly #resultGroup?: string;
  readonly timeout: number;
  readonly #own: ReturnType<typeof connect>;
  readonly #madeInTest?: string;
  #test?: ReturnType<typeof connect>;

  constructor(options: QueueOptions, isApp = false) {
    const { env } = process;
    const { url = env.DRMQ_URL, token, tokenFile, ca = env.DRMQ_CA, group, timeout = "30s", ...unknown } = options;
    rejectOptions(unknown);
    if (token !== undefined && tokenFile !== undefined) throw new TypeError("Pass either token or tokenFile");
    const text = token ?? (tokenFile ? undefined : env.DRMQ_TOKEN || undefined);
    const file = text === undefined ? (tokenFile ?? env.DRMQ_TOKEN_FILE) : undefined;
    this.group = group ?? "workers";
    this.#resultGroup = group;
    this.timeout = milliseconds("timeout", timeout);
    this.#own = connect({
      url: String(url ?? "") || "http://127.0.0.1:8080",
      token: text,
      tokenFile: file && resolve(file),
      ca,
    });
    // While a test lasts, a Queue keeps a local gateway that the test has chosen for it, such as a proxy.
    if (!isApp && LOOPBACK.test(this.#own.address.url)) this.#madeInTest = env.DRMQ_TEST_URL;
  }

  /**
   * drmq/testing sets DRMQ_TEST_URL. It is read for each request, because most queues are made before a test begins.
   */
  get connection() {
    if (capturing.connection) return capturing.connection;
    const url = process.env.DRMQ_TEST_URL;
    if (!url || testUrls.has(this.#madeInTest) || testUrls.has(this.#own.address.url)) return this.#own;
    return this.#test?.address.url === url ? this.#test : (this.#test = connect({ url }));
  }

  queuePath(topic: string): string {
    return `/consumer-groups/${encodeURIComponent(this.group)}${topicPath(topic)}`;
  }

  hasClusterOf(other: Client): boolean {
    return this.connection.address.url === other.connection.address.url;
  }

  /**
   * Throws if this client uses another cluster than `parent`. A chained job or a callback cannot go there, because the
   * cluster of `parent` stores it.
   */
  checkFollows(parent: Client, topic: string): void {
    if (this.hasClusterOf(parent)) return;
    throw new DrmqError(
      `Queue ${topic} has another url, but chained jobs and callbacks stay in their cluster. ` +
        "Give it the same url, or chain a task that sends the job",
    );
  }

  request<T>(call: Call): Promise<T> {
    return this.connection.gateway.retry(call, this.timeout);
  }

  message(job: NewJob<unknown>, trace = traceHeaders(), isSent = false): NewMessage {
    if (typeof job !== "object" || !("data" in job)) throw new TypeError('Each job must be an object with "data"');
    const {
      data,
      id,
      untilFinished,
      replace,
      maxWait,
      key,
      delay,
      startAt,
      expires,
      priority,
      keepResult,
      headers: own = {},
      ...unknown
    } = job;
    rejectOptions(unknown);
    if (untilFinished && (id === undefined || !isSent)) {
      throw new TypeError("untilFinished needs an id, and cannot be used in chains and batches");
    }
    if (replace && (asText(id) === undefined || untilFinished)) {
      throw new TypeError("replace needs an id, and cannot be used with untilFinished or in batches");
    }
    if (maxWait !== undefined && !replace) throw new TypeError("maxWait needs replace");
    const replacing = replace
      ? {
          replace: true as const,
          max_wait_ms: maxWait === undefined ? undefined : milliseconds("maxWait", maxWait, 1, DELAY_MS_MAX),
        }
      : {};
    for (const [name, value] of Object.entries(own)) {
      if (/^drmq-/i.test(name)) throw new TypeError(`The header "${name}" is reserved, because it starts with "drmq-"`);
      if (typeof value !== "string") throw new TypeError(`The header "${name}" must be a string`);
    }
    const keep = keepResult === undefined ? undefined : String(milliseconds("keepResult", keepResult, 1, KEEP_MS_MAX));
    const headers = { ...trace, ...own, ...(keep && { [KEEP_HEADER]: keep, [GROUP_HEADER]: this.#resultGroup }) };
    if (typeof priority === "number" && !Number.isFinite(priority)) {
      throw new RangeError(`priority must be 0, 1, 2 or 3, not ${priority}`);
    }
    const delay_ms = (Number.isNaN(delay) || delay ? milliseconds("delay", delay as Duration) : 0) || undefined;
    if (startAt !== undefined && delay !== undefined) throw new TypeError("Pass either delay or startAt");
    const deliver_at_ms = startAt === undefined ? undefined : epochMs("startAt", startAt);
    const expiry =
      expires === undefined
        ? {}
        : isTime(expires)
          ? { expires_at_ms: epochMs("expires", expires) }
          : { ttl_ms: milliseconds("expires", expires, 1) };
    if ((expiry.expires_at_ms ?? Infinity) <= (deliver_at_ms ?? 0)) {
      throw new RangeError("expires must be later than startAt");
    }
    return {
      value: encodeData(data),
      dedup_id: asId(id),
      ...replacing,
      key: asId(key, "a key"),
      priority,
      delay_ms,
      deliver_at_ms,
      ...expiry,
      headers: Object.keys(headers).length > 0 ? headers : undefined,
    };
  }

  async send(topic: string, jobs: readonly NewJob<unknown>[]): Promise<Sent[]> {
    if (jobs.length === 1 && !capturing.connection) return [await this.#sendJoined(topic, jobs[0])];
    const hasIds = jobs.some((job) => job.id !== undefined);
    const trace = traceHeaders();
    const messages = jobs.map((job) => encode(this.#sendable(job, hasIds, trace)));
    const stored: Position[] = [];
    const fail = (posted: number) => (error: unknown) =>
      Promise.reject(
        error instanceof GatewayError && jobs.length > 1
          ? withCount(error, stored, posted, jobs.length, hasIds)
          : error,
      );
    for (const run: string[] = []; messages.length > 0 || run.length > 0;) {
      const { untilFinished, replace }: SendOptions = jobs[stored.length];
      if (run.length === 0) {
        const end = jobs.findIndex(
          (job, i) => i > stored.length && (!job.untilFinished !== !untilFinished || !job.replace !== !replace),
        );
        for (const message of messages.splice(0, end < 0 ? Infinity : end - stored.length)) run.push(message);
      }
      await this.#create(topic).catch(fail(0));
      const batch = takeBatch(run, REQUEST_BYTES, String);
      stored.push(...(await this.#post(topic, batch, { hasIds, untilFinished, replace }).catch(fail(batch.length))));
    }
    return stored.map((position, i) => sentOf(topic, jobs[i], position));
  }

  #sendable(job: NewJob<unknown>, hasIds: boolean, trace: Headers): NewMessage {
    const message = this.message(job, trace, true);
    if (hasIds) message.dedup_id ??= `drmq-auto-${randomUUID()}`; // this prefix keeps it from evicting real ids
    return message;
  }

  async #sendJoined(topic: string, job: NewJob<unknown>): Promise<Sent> {
    const hasIds = job.id !== undefined;
    const message = this.#sendable(job, hasIds, traceHeaders());
    const { untilFinished, replace, expires } = job;
    const route = (): Route => ({
      hasIds,
      create: () => this.#create(topic),
      largestJob: () => this.#largestJob(topic),
      forgetLargestJob: () => this.connection.sizeLimits.clear(),
      post: (messages) => this.#post(topic, messages, { hasIds, untilFinished, replace }),
    });
    // Only sends with the same `name` share a request, so that a job which the brokers reject does not fail other
    // kinds. They always reject untilFinished together with expires, so such a job is sent alone. A compacted queue
    // rejects a job without a key, with a delay or with an expiry. A delayed job is rejected at limits.delayed.
    const isDelayed = (message.delay_ms ?? message.deliver_at_ms) !== undefined;
    const kind = !untilFinished ? `${hasIds} ${!replace}` : expires === undefined ? "untilFinished" : randomUUID();
    const name = `${kind} ${message.key === undefined} ${isDelayed} ${expires === undefined} ${topic}`;
    const position = await this.#joiner.send(name, route, encode(message), message.key);
    return sentOf(topic, job, position);
  }

  async #post(topic: string, messages: string[], { hasIds, untilFinished, replace }: Kind): Promise<Position[]> {
    const path = `${topicPath(topic)}/produce${untilFinished ? "?dedup_until=finished" : ""}`;
    const body = `[${messages.join()}]`;
    // If the jobs have plain ids, those make the request safe to repeat, and Drmq-Send-Key only tells a repetition from
    // a new send. Any other request needs an idempotency key.
    const key = { [hasIds && !untilFinished && !replace ? "Drmq-Send-Key" : "Idempotency-Key"]: randomUUID() };
    const post = (more?: Record<string, string>) =>
      this.request<{ results: Position[] }>({ method: "POST", path, body, headers: { ...key, ...more } });
    return (await this.produce(topic, post, this.timeout)).results;
  }

  /** Returns the queue's max-message-bytes. It is infinite if the queue has none, or if it cannot be read. */
  async #largestJob(topic: string): Promise<number> {
    const { gateway, sizeLimits } = this.connection;
    if (!sizeLimits.has(topic)) {
      const call = { method: "GET", path: `${topicPath(topic)}/usage`, timeout: LOOKUP_MS };
      await gateway.once<{ max_message_bytes: number | null }>(call).then(
        (usage) => sizeLimits.set(topic, usage.max_message_bytes ?? Infinity),
        (error: unknown) => isRetriable(error) || sizeLimits.set(topic, Infinity),
      );
    }
    return sizeLimits.get(topic) ?? Infinity;
  }

  async schedule(
    topic: string,
    name: string,
    data: unknown,
    { cron, zone, every, noOverlap, ...options }: ScheduleOptions,
  ): Promise<void> {
    for (const option of ["id", "untilFinished", "replace", "maxWait", "delay", "startAt"]) {
      const value: unknown = Object(options)[option];
      if (value || (option === "id" && value === 0)) throw new TypeError(`A schedule takes no option "${option}"`);
    }
    if (isTime(options.expires)) {
      throw new TypeError("In a schedule, expires must be a duration, which counts from each occurrence");
    }
    const times = { cron, zone, every: every === undefined ? undefined : `${milliseconds("every", every)}ms` };
    const body = encode({ ...this.message({ ...options, data }, {}), ...times, no_overlap: noOverlap, topic });
    await this.createNow(topic, this.timeout);
    await this.request({ method: "PUT", path: `/schedules/${encodeURIComponent(name)}`, body });
  }

  async unschedule(topic: string, name: string): Promise<void> {
    const path = `/schedules/${encodeURIComponent(name)}?topic=${encodeURIComponent(topic)}`;
    await this.request({ method: "DELETE", path }).catch(ignoring(404));
  }

  /** Calls `post` with further headers. If the topic has been deleted, it comes back as a queue. */
  produce<T>(topic: string, post: (headers?: Record<string, string>) => Promise<T>, ms = 0): Promise<T> {
    return post({ "Drmq-Needs-Topic": "1" }).catch(async (error: unknown) => {
      ignoring(404)(error);
      await this.createNow(topic, ms);
      return post();
    });
  }

  /** The group to declare for a new topic. A process without a worker for it declares only an explicit group. */
  declaredGroup(topic: string): string | undefined {
    return this.served.has(topic) ? this.group : this.#resultGroup;
  }

  /** Creates a missing topic so that it deletes finished jobs. A send would create one that keeps them. */
  async createNow(topic: string, ms = 0): Promise<void> {
    const path = topicPath(topic);
    const status = await this.connection.gateway.retry({ method: "GET", path }, ms).then(
      () => 200,
      (error: GatewayError) => ignoring(403, 404)(error) ?? error.status,
    );
    if (status === 200) return;
    const headers = {
      ...(!this.served.has(topic) && { "Drmq-Only-Sends": "1" }),
      ...(this.taskQueues.has(topic) && { "Drmq-Tasks": "1" }),
    };
    const post = (group?: string) =>
      this.connection.gateway.retry(
        { method: "POST", path, headers, body: encode({ num_partitions: 1, cleanup: "acked", group }) },
        ms,
      );
    const group = this.declaredGroup(topic);
    // If the user has no right on the group, the topic is created without one.
    const creation =
      group === undefined ? post() : post(group).catch((error: unknown) => ignoring(401, 403)(error) ?? post());
    await creation.catch((error: GatewayError) => {
      ignoring(401, 403, 409)(error);
      if (status !== 404 || error.status !== 403) return;
      const fix = `drmqctl topics create ${topic} --partitions 1 --cleanup acked`;
      throw new GatewayError(
        `Queue ${topic} does not exist, and this user may not create it. Run: ${fix}`,
        403,
        error.problem,
      );
    });
  }

  #create(topic: string): Promise<void> {
    const { created } = this.connection;
    const key = `${testServer.emptied} ${topic}`;
    const done =
      created.get(key) ??
      this.createNow(topic, this.timeout).catch((error: unknown) => {
        created.delete(key);
        throw error;
      });
    created.set(key, done);
    return done;
  }
}

export function replacedTaskWarning(queue: string, id: string | undefined): string {
  return (
    `The job with the id ${JSON.stringify(id)} has replaced another task's job in queue ${queue}. ` +
    "To keep them apart, remove idsPerTask: false from the App"
  );
}
