// SPDX-License-Identifier: Apache-2.0
// Reads the state of a sent job, and waits for its result.
import { setTimeout as sleep } from "node:timers/promises";
import {
  DrmqError,
  GatewayError,
  JobExpired,
  JobFailed,
  JobNotFound,
  NoResult,
  PermanentFailure,
  ResultTimeout,
  isRetriable,
} from "../base/errors.js";
import { type Call, POLL_MS, RESPONSE_MS, backoff } from "../base/gateway.js";
import {
  type Bytes,
  type Duration,
  asText,
  decodeResult,
  decodeText,
  encode,
  milliseconds,
  ownText,
  rejectOptions,
  unstored,
} from "../base/values.js";
import { type Client, SOCKETS_MAX, capturing, topicPath } from "./client.js";
import { runningJobs } from "./job.js";
import { ResultWaits } from "./result-waits.js";

// The maximum number of long polls for waits that cannot share a request, such as those for batches. Further waits use
// short polls, so that some connections stay free for other requests.
const LONG_POLLS_MAX = SOCKETS_MAX / 2;
const OUTBOX_POLL_MS = 50;

/** Limits the wait for a job or a batch. Ending the wait does not cancel any job. */
export interface WaitOptions {
  /** The wait throws ResultTimeout after this time. By default there is no limit. */
  timeout?: Duration;
  /** Aborting it ends the wait. */
  signal?: AbortSignal;
}

/** The result of `SentJob.status`. */
export interface JobStatus {
  /** A job that has ended without a stored result is "gone". "pending" means that the gateway knows no more. */
  state: "pending" | "ready" | "delayed" | "running" | "retrying" | "done" | "dead" | "cancelled" | "expired" | "gone";
  /** The running attempt, or else the next one. */
  attempt?: number;
  /** The number of times that a handler has snoozed the job, unless that is 0. */
  snoozes?: number;
  /** The latest report of the running attempt. */
  progress?: unknown;
  /** The error of the last attempt that failed. */
  error?: string;
}

/** What `drmqctl jobs show` reports. The worker, `startedAt` and `endedAt` are those of the last attempt. */
export interface JobInfo {
  /** The present position. */
  job: string;
  /** The position at which the job was first stored. */
  firstJob: string;
  /** The job's state, as in `JobStatus`. */
  state: JobStatus["state"];
  /** The number of attempts that the job has used. */
  attempts: number;
  /** If false, `attempts` is 0, because the job has ended and the history lacks it. */
  attemptsKnown?: boolean;
  /** The number of times that the job was sent again from the dead letters. */
  retries: number;
  /** The number of times that a handler has snoozed the job, unless that is 0. */
  snoozes?: number;
  /** The name of the job's task. A job of a plain queue has none. */
  task?: string;
  /** The name of the worker that ran the last attempt. */
  worker?: string;
  /** The error of the last attempt that failed. */
  error?: string;
  /** When the job was sent. */
  sentAt?: Date;
  /** When the job is or was due. */
  dueAt?: Date;
  /** When the last attempt started. */
  startedAt?: Date;
  /** When the last attempt ended. */
  endedAt?: Date;
}

/** A job as its sender sees it. The methods `send` and `job` return one. */
export interface SentJob<Result> {
  /** PARTITION:OFFSET, or id:ID if `job` was given an id. */
  readonly id: string;
  /** Whether the queue already had the job. */
  readonly duplicate: boolean;
  /**
   * Waits for the handler's return value. Throws JobFailed, NoResult, ResultTimeout or GatewayError. In a job, it
   * throws PermanentFailure instead of waiting for a queue of the same worker.
   */
  result(options?: WaitOptions): Promise<Result>;
  /** Returns the state and the progress, without waiting. */
  status(): Promise<JobStatus>;
  /** Returns the state, attempts, error, times and worker. Throws JobNotFound or GatewayError. */
  info(): Promise<JobInfo>;
  /**
   * Keeps the job from running, or aborts its signal. Returns false if it has already finished. A job in the outbox
   * must be forwarded first, or it throws ResultTimeout.
   */
  cancel(): Promise<boolean>;
}

type State = JobStatus["state"];
export type ResultReply = {
  state: State;
  status?: State;
  value: Bytes;
  error?: Bytes;
  exit_status?: number;
  attempt?: number;
  snoozes?: number;
  progress?: string;
};

async function poll<T>(client: Client, path: string, left: number, signal?: AbortSignal): Promise<T> {
  const wait = client.longPolls < LONG_POLLS_MAX ? Math.ceil(Math.min(POLL_MS, left)) : 0;
  const call = {
    method: "GET",
    path: `${path}?wait_ms=${wait}`,
    timeout: Math.min(wait + RESPONSE_MS, left + 5000),
    signal,
  };
  if (wait > 0) client.longPolls++;
  try {
    return await client.connection.gateway.once(call);
  } finally {
    if (wait > 0) client.longPolls--;
  }
}

const resultPath = (topic: string, position: string) =>
  `${topicPath(topic)}/partitions/${position.replace(":", "/results/")}`;
const waitsByConnection = new WeakMap<object, Map<string, ResultWaits>>();

/** Like `poll` for the job at `position`, but it shares a request with other jobs if it can. */
async function pollJob<T>(client: Client, topic: string, position: string, left: () => number, signal?: AbortSignal) {
  if (left() > 0 && !capturing.connection) {
    const { connection } = client;
    const byTopic = waitsByConnection.get(connection) ?? new Map<string, ResultWaits>();
    const waits = byTopic.get(topic) ?? new ResultWaits(connection.address, `${topicPath(topic)}/results`);
    waitsByConnection.set(connection, byTopic.set(topic, waits));
    const reply = await waits.until(position, left(), signal);
    if (reply) return reply as T;
    signal?.throwIfAborted();
  }
  return poll<T>(client, resultPath(topic, position), left(), signal);
}

type Requester = <T>(call: Call) => Promise<T>;
type JobFinder = (request: Requester) => Promise<string | undefined>;

/**
 * Waits for a final state. `target` is the path of a batch, or a function that finds the position of a job, within the
 * same timeout. If the job is gone, `findOther` can name another.
 */
export async function awaitEnd<T extends { state: string }>(
  client: Client,
  topic: string,
  name: string,
  target: string | JobFinder,
  options: WaitOptions,
  findOther?: JobFinder,
): Promise<T> {
  if (typeof options !== "object") throw new TypeError('Pass options such as { timeout: "30s" }');
  const { timeout, signal, ...unknown } = options;
  rejectOptions(unknown);
  const deadline = timeout === undefined ? Infinity : performance.now() + milliseconds("timeout", timeout);
  const left = () => Math.max(0, deadline - performance.now());
  const wouldBlock = left() > 0 && runningJobs.getStore()?.wouldBlock(client, topic);
  const once: Requester = (call) =>
    client.connection.gateway.once({ ...call, timeout: Math.min(RESPONSE_MS, left() + 5000), signal });
  const wait = wouldBlock ? () => 0 : left;
  let position: string | undefined;
  const ask = async (): Promise<T> => {
    if (typeof target === "string") return poll<T>(client, target, wait(), signal);
    position ??= await target(once);
    if (position === undefined) return { state: "pending" } as T;
    const reply = await pollJob<T>(client, topic, position, wait, signal);
    const other = ["gone", "cancelled"].includes(reply.state) && (await findOther?.(once));
    if (!other || other === position) return reply;
    position = other;
    return ask();
  };
  for (let round = 0; ; round++) {
    signal?.throwIfAborted();
    const begin = performance.now();
    const reply = await ask().catch(async (error: unknown) => {
      if (!isRetriable(error) || left() === 0) throw error;
      await backoff(round, signal);
    });
    if (!reply) continue;
    if (!["pending", "sending", "running"].includes(reply.state)) return reply;
    // The failure is permanent, because a retry of the waiting job would send the awaited jobs again.
    if (wouldBlock) {
      throw new PermanentFailure(
        `A job cannot wait for ${name[0].toLowerCase()}${name.slice(1)}, because its own worker serves that queue. ` +
          "Continue the work with chain, or with chainBatch and a callback",
      );
    }
    const hint = reply.state === "sending" ? ". Its jobs have not all been sent; see drmqctl batches list" : "";
    if (left() === 0) throw new ResultTimeout(`${name} has not ended in time${hint}`);
    const pause = Math.min(1000, 25 * 2 ** round) - (performance.now() - begin); // none after a long poll
    if (pause > 0) await sleep(Math.min(pause, left()));
  }
}

export const isPosition = (id: string) => /^\d+:\d+$/.test(id);

export function checkId(kind: string, id: string): string {
  if (!isPosition(id)) throw new RangeError(`"${id}" is not the id of a sent ${kind}, which is PARTITION:OFFSET`);
  return id;
}

/** Returns the `SentJob.id` for a position or an id. */
export function jobName(given: string | number, prefix = ""): string {
  const id = given && typeof given === "object" ? ownText(given) : asText(given);
  if (!id) throw new RangeError("The id of a job must be a number, or a string that is not empty");
  return isPosition(id) || id.startsWith("id:") ? id : `id:${prefix}${id}`;
}

type FoundReply = Pick<JobInfo, "job" | "state" | "attempts" | "retries" | "snoozes"> & {
  first_job: string;
  attempts_known: boolean;
} & Record<"task" | "worker" | "error", string | null> &
  Record<`${"sent" | "due" | "started" | "ended"}_at`, number | null>;

async function findJob(
  client: Client,
  topic: string,
  id: string,
  request: Requester = (call) => client.request(call),
): Promise<JobInfo> {
  const path = `${topicPath(topic)}/jobs/find?job=${encodeURIComponent(id)}`;
  const found = await request<FoundReply>({ method: "GET", path }).catch((error: GatewayError) => {
    throw error.status === 404 ? new JobNotFound(`Job ${id} of queue ${topic} was not found: ${error.message}`) : error;
  });
  const {
    job,
    first_job: firstJob,
    state,
    attempts,
    attempts_known: attemptsKnown,
    retries,
    snoozes,
    task,
    worker,
    error,
  } = found;
  const [sentAt, dueAt, startedAt, endedAt] = [found.sent_at, found.due_at, found.started_at, found.ended_at].map(
    (ms) => (ms ? new Date(ms) : undefined),
  );
  const texts = {
    task: task ? (JSON.parse(`"${task}"`) as string) : undefined,
    worker: worker ?? undefined,
    error: error ?? undefined,
  };
  return {
    job,
    firstJob,
    state,
    attempts,
    attemptsKnown,
    retries,
    ...(snoozes ? { snoozes } : {}),
    ...texts,
    sentAt,
    dueAt,
    startedAt,
    endedAt,
  };
}

function unlessNotFound(error: unknown): undefined {
  if (!(error instanceof JobNotFound)) throw error;
}

/** Ignores the error of a look-up if there is no such job, or if the user lacks the right to read jobs. */
function unlessUnknown(error: unknown): undefined {
  if (!(error instanceof GatewayError && error.status === 403)) unlessNotFound(error);
}

/**
 * Completes `info` from the job's last run, because only the history has the task and the attempts of a finished job
 * without an id. If the user may not read the history, `info` is returned unchanged.
 */
async function withLastRun(
  client: Client,
  topic: string,
  info: JobInfo,
  request: Requester = (call) => client.request(call),
): Promise<JobInfo> {
  type Run = {
    outcome: string;
    attempt: number;
    task: string | null;
    worker: string | null;
    started_at: number | null;
    ended_at: number;
  };
  const path = `${topicPath(topic)}/jobs/history?job=${info.job}&group=${encodeURIComponent(client.group)}&limit=1`;
  const run = await request<{ runs: Run[] }>({ method: "GET", path }).then(
    ({ runs }) => runs.at(0),
    (error: unknown) => (isRetriable(error) ? Promise.reject(error) : undefined),
  );
  if (!run || !["done", "dead"].includes(run.outcome)) return info;
  const times = { startedAt: run.started_at ? new Date(run.started_at) : undefined, endedAt: new Date(run.ended_at) };
  return {
    ...info,
    ...times,
    attempts: run.attempt,
    attemptsKnown: true,
    task: info.task ?? run.task ?? undefined,
    worker: run.worker ?? undefined,
  };
}

/** Returns the job's task if that is known not to be `task`. */
export async function otherTask(
  client: Client,
  topic: string,
  id: string,
  task: string,
  request?: Requester,
): Promise<string | undefined> {
  let found = await findJob(client, topic, id, request).catch(unlessUnknown);
  if (found && found.task === undefined) found = await withLastRun(client, topic, found, request);
  return found?.task === task ? undefined : found?.task;
}

/** Returns how many of the jobs the client's group had not finished. */
export async function cancelJobs(client: Client, topic: string, jobs: string[]): Promise<number> {
  type Row = { job: string; group: string | null; result: string; explanation: string };
  const { results } = await client.request<{ results: Row[] }>({
    method: "POST",
    path: `${topicPath(topic)}/jobs/cancel`,
    body: encode({ jobs }),
  });
  const refused = results.find(({ result }) => ["limit", "moved"].includes(result));
  if (refused) throw new DrmqError(`Cannot cancel job ${refused.job} of queue ${topic}: ${refused.explanation}`);
  const cancelled = new Set(results.filter(({ result }) => result === "cancelled").map(({ job }) => job));
  for (const { job, group, result } of results) {
    if (result === "finished" && group === client.group) cancelled.delete(job);
  }
  return cancelled.size;
}

/** The row of a job in the outbox. It has `isWaiting` if the job's id is not unique. */
type OutboxRow = { isWaiting?: (foundState: string) => Promise<boolean> };
/**
 * `replaces` is the id of a job that was sent with `replace`. `formerId` is the id under which the job is stored if it
 * was sent without `idsPerTask`. If the caller passed a text such as "0:5", it is taken as a position, and `rivalId` is
 * the same text as a job's id, so that an ambiguity can be reported.
 */
export type Sent = { id: string; duplicate?: boolean; replaces?: string; formerId?: string; rivalId?: string };

/**
 * Returns the handle of a sent job. With `task`, the handle neither describes nor cancels the job of another task. With
 * `row`, the job was written to the outbox, and may not be in its queue yet.
 */
export function sentJob<Result>(
  client: Client,
  topic: string,
  { id, duplicate = false, replaces, formerId, rivalId }: Sent,
  decode = (json: unknown) => json,
  task?: string,
  row?: OutboxRow,
): SentJob<Result> {
  const find = async (request?: Requester) => {
    const info = await findJob(client, topic, id, request).catch(async (error: unknown) => {
      if (formerId === undefined || !(error instanceof JobNotFound)) throw error;
      const former = await findJob(client, topic, formerId, request).catch(unlessNotFound);
      return former && former.task === task ? former : Promise.reject(error);
    });
    if (
      !row?.isWaiting ||
      (replaces === undefined && ["ready", "delayed", "running", "retrying"].includes(info.state))
    ) {
      return info;
    }
    // It may be an earlier job with the same id. A row is deleted only after its job is stored.
    if (await row.isWaiting(info.state)) throw new JobNotFound(`${name} has not been forwarded`);
    return findJob(client, topic, id, request);
  };
  const unlessInOutbox = (error: unknown) => {
    if (!row || !(error instanceof JobNotFound)) throw error;
    return undefined;
  };
  const locate = async (request?: Requester) => (isPosition(id) ? id : (await find(request)).job);
  const name = `Job ${id} of queue ${topic}`;
  const checkTask = (other: string | undefined) => {
    if (task && other && other !== task) throw new NoResult(`${name} belongs to task ${other}, not to ${task}`);
  };
  const checkRival = async (request?: Requester) => {
    const rival = rivalId && (await findJob(client, topic, rivalId, request).catch(unlessUnknown));
    if (!rival || (rival.task ?? task) !== task || [rival.job, rival.firstJob].includes(id)) return;
    throw new DrmqError(
      `${id} is a position in queue ${topic}, but also the id of job ${rival.job}. ` +
        `For that job, pass ${encode(rivalId)}. For the position, use Queue.job`,
    );
  };
  const locateOwn = async (request?: Requester) => {
    await checkRival(request);
    const position = await locate(request);
    if (task) checkTask(await otherTask(client, topic, position, task, request));
    return position;
  };
  // The cluster forgets in time where a replaced position leads.
  const findNewest: JobFinder = (request) =>
    findJob(client, topic, `id:${replaces}`, request).then(({ job }) => job, unlessNotFound);
  return {
    id,
    duplicate,
    async result(options = {}) {
      const findOwn = (request: Requester) => locateOwn(request).catch(unlessInOutbox);
      const {
        state,
        status,
        value,
        error = "",
        exit_status,
      } = await awaitEnd<ResultReply>(
        client,
        topic,
        name,
        findOwn,
        options,
        replaces === undefined ? undefined : findNewest,
      );
      if (state === "done") {
        const json = decodeResult(value);
        if (unstored(json)) throw new NoResult(`${name} has succeeded, but has no result: ${unstored(json)}`);
        return decode(json) as Result;
      }
      if (state === "dead") {
        throw new JobFailed(
          `${name} failed${exit_status ? ` with exit status ${exit_status}` : ""}: ${decodeText(error)}`,
        );
      }
      throw new (status === "expired" ? JobExpired : NoResult)(`${name} has no result: ${decodeText(error)}`);
    },
    async status() {
      const position = await locateOwn().catch(unlessInOutbox);
      if (!position) return { state: "pending" };
      const {
        state,
        status = state,
        attempt,
        snoozes,
        progress,
        error,
      } = await client.request<ResultReply>({ method: "GET", path: resultPath(topic, position) });
      return {
        state: status,
        attempt,
        ...(snoozes ? { snoozes } : {}),
        progress: progress ? decodeResult(progress) : undefined,
        error: error ? decodeText(error) : undefined,
      };
    },
    async info() {
      await checkRival();
      const found = await find();
      const info = found.attemptsKnown ? found : await withLastRun(client, topic, found);
      checkTask(info.task);
      return info;
    },
    async cancel() {
      for (const deadline = performance.now() + client.timeout; ; await sleep(OUTBOX_POLL_MS)) {
        const position = await locateOwn().catch(unlessInOutbox);
        if (position) return (await cancelJobs(client, topic, [position])) > 0;
        if (performance.now() >= deadline) {
          throw new ResultTimeout(
            `${name} was not cancelled. It is still in the outbox, or its transaction has not committed`,
          );
        }
      }
    },
  };
}
