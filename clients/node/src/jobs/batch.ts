// SPDX-License-Identifier: Apache-2.0
// Sends batches, and reads their state and results. The gateway counts the jobs and sends the callback.
import { setTimeout as sleep } from "node:timers/promises";
import { DrmqError, GatewayError, PermanentFailure, ResultTimeout } from "../base/errors.js";
import { REQUEST_BYTES } from "../base/gateway.js";
import { decodeResult, decodeText, encode, milliseconds, takeBatch, unstored } from "../base/values.js";
import { type Client, type NewMessage, topicPath } from "./client.js";
import { type ResultReply, type SentJob, type WaitOptions, awaitEnd, cancelJobs } from "./results.js";

export const SUMMARY_HEADER = "drmq-batch-summary";
/** The task that every worker has, with which a batch passes through the outbox. */
export const STARTER = "drmq.batch";
const STARTER_KEY = "drmq-outbox:"; // all users share the idempotency keys with this prefix
// How long a cancellation waits for the jobs of a new batch to be sent.
const SENDING_MS = 30_000;

/** The state and the counts of a batch. Its callback gets this as the first argument. */
export interface BatchSummary {
  /** The id of the batch. */
  batch: string;
  /** The name of the queue of its jobs. */
  queue: string;
  /** The consumer group of the workers. */
  group: string;
  /** A batch is "running" until all of its jobs have ended. */
  state: "sending" | "running" | "succeeded" | "failed";
  /** The number of jobs in the batch. All counts are absent while the state is "sending". */
  total: number;
  /** The number of jobs that have not ended. */
  pending: number;
  /** The number of jobs that have succeeded. */
  succeeded: number;
  /** The number of jobs that have ended without success, including cancelled ones. */
  failed: number;
}

/** The outcome of one job of a batch. It has a `value` if `ok` is true, and otherwise an `error`. */
export type BatchResult<Result> = {
  /** The job's position, as PARTITION:OFFSET. */
  job: string;
} & ({ ok: true; value: Result } | { ok: false; error: string });

/** The jobs that `Task.batch` has sent together. */
export interface SentBatch<Result> {
  /** For a batch in the outbox, it is empty until one of the methods has seen the batch start. */
  readonly id: string;
  /** Returns the current state and counts, without waiting. */
  status(): Promise<BatchSummary>;
  /** Waits until all jobs have ended, whether or not they have succeeded. */
  wait(options?: WaitOptions): Promise<BatchSummary>;
  /**
   * The outcome of each job, in the order of sending. A job that has not ended yet has the error "pending". One whose
   * result could not be stored has the reason.
   */
  results(): AsyncGenerator<BatchResult<Result>>;
  /** Cancels the unfinished jobs, which then count as failed. Returns their number. */
  cancel(): Promise<number>;
}

/** Returns the JSON that starts the batch. The jobs of a large one are uploaded first, and do not run until then. */
export async function prepareBatch(
  client: Client,
  topic: string,
  messages: NewMessage[],
  batch: object,
  queuePath = client.queuePath(topic),
): Promise<string> {
  const texts = messages.map((message) => encode(message));
  const parts = [];
  // The topic is created here, because the gateway would create it without declaring the group.
  if (client.declaredGroup(topic) !== undefined) await client.createNow(topic, client.timeout);
  for (let jobs; (jobs = takeBatch(texts, REQUEST_BYTES, String)).length > 0;) {
    if (parts.length === 0 && texts.length === 0) return encode({ ...batch, jobs: messages });
    const call = { method: "POST", path: `${queuePath}/batches/parts`, body: `{"jobs":[${jobs.join()}]}` };
    parts.push((await client.request<{ part: string }>(call)).part);
  }
  return encode({ ...batch, parts: parts.length > 0 ? parts : undefined });
}

export function sentBatch<Result>(
  client: Client,
  topic: string,
  id: string,
  decode: (json: unknown) => unknown,
): SentBatch<Result> {
  const path = `${topicPath(topic)}/batches/${id}`;
  const status = () => client.request<BatchSummary>({ method: "GET", path });
  async function* pages() {
    for (let from: number | null = 0; from !== null;) {
      const page: { results: (ResultReply & { job: string })[]; next: number | null } = await client.request({
        method: "GET",
        path: `${path}/results?from=${from}&limit=1000`,
      });
      yield page.results;
      from = page.next;
    }
  }
  return {
    id,
    status,
    wait: (options = {}) => awaitEnd(client, topic, `Batch ${id} of queue ${topic}`, path, options),
    async *results() {
      for await (const page of pages()) {
        for (const { job, state, value, error = state } of page) {
          const json = state === "done" ? decodeResult(value) : undefined;
          const problem = state === "done" ? unstored(json) : decodeText(error);
          yield problem === undefined
            ? { job, ok: true, value: decode(json) as Result }
            : { job, ok: false, error: problem };
        }
      }
    },
    async cancel() {
      for (const deadline = performance.now() + SENDING_MS; (await status()).state === "sending"; await sleep(100)) {
        if (performance.now() > deadline) {
          throw new DrmqError(`Cannot cancel batch ${id} of queue ${topic}: its jobs are still being sent`);
        }
      }
      let count = 0;
      const running: string[] = []; // these come last, or their workers would take further jobs of the batch
      for await (const page of pages()) {
        const waiting: string[] = [];
        for (const { job, state, status } of page) {
          if (state === "pending") (status === "running" ? running : waiting).push(job);
        }
        if (waiting.length > 0) count += await cancelJobs(client, topic, waiting);
      }
      while (running.length > 0) count += await cancelJobs(client, topic, takeBatch(running, REQUEST_BYTES, String));
      return count;
    },
  };
}

/** Returns the batch's id. The worker lends its rights, so the callbacks must be in queues of its own App. */
export async function runStarter(
  client: Client,
  topic: string,
  served: Set<string>,
  key: string,
  text: string,
): Promise<string> {
  const { jobs, group, ...batch } = JSON.parse(text);
  const path = `/consumer-groups/${encodeURIComponent(group)}${topicPath(topic)}`;
  for (const callback of [batch.then, batch.on_failure]) {
    if (callback && !served.has(callback.topic)) {
      throw new PermanentFailure(
        `The batch has a callback in queue ${encode(callback.topic)}, in which this App has no task`,
      );
    }
  }
  try {
    const body = await prepareBatch(client, topic, jobs, batch, path);
    return (
      await client.request<{ batch: string }>({
        method: "POST",
        path: `${path}/batches`,
        body,
        headers: { "Idempotency-Key": STARTER_KEY + encodeURIComponent(key) },
      })
    ).batch;
  } catch (error) {
    throw error instanceof GatewayError && [400, 413].includes(error.status)
      ? new PermanentFailure(`The batch is not valid: ${error.message}`)
      : error;
  }
}

/** `summary` applies until a worker has run the job `starter`. */
export function outboxBatch<Result>(
  starter: SentJob<string>,
  summary: BatchSummary,
  open: (id: string) => SentBatch<Result>,
): SentBatch<Result> {
  let batch: SentBatch<Result> | undefined;
  const find = async (options?: WaitOptions) => (batch ??= open(await starter.result(options)));
  return {
    get id() {
      return batch?.id ?? "";
    },
    status: () =>
      find({ timeout: 0 }).then(
        (found) => found.status(),
        (error: unknown) => (error instanceof ResultTimeout ? summary : Promise.reject(error)),
      ),
    async wait(options = {}) {
      const deadline =
        options.timeout === undefined ? undefined : performance.now() + milliseconds("timeout", options.timeout);
      return (await find(options)).wait({
        ...options,
        timeout: deadline === undefined ? undefined : `${Math.max(0, Math.ceil(deadline - performance.now()))}ms`,
      });
    },
    async *results() {
      yield* (await find({ timeout: `${SENDING_MS}ms` })).results();
    },
    cancel: async () => (await find({ timeout: `${SENDING_MS}ms` })).cancel(),
  };
}
