// SPDX-License-Identifier: Apache-2.0
// The jobs that a capture has yet to run, and the results of those that it has run.
import { GatewayError } from "../base/errors.js";
import { BATCH_HEADER, KEEP_HEADER, encode, encodeData } from "../base/values.js";
import { type BatchSummary, SUMMARY_HEADER } from "../jobs/batch.js";
import type { NewMessage } from "../jobs/client.js";
import type { Message, RunningJob } from "../jobs/job.js";
import type { CapturedJob } from "./capture.js";

type Result = { state: "done" | "gone" | "dead" | "cancelled"; value?: string; error?: string };
type OpenBatch = { id: string; queue: string; group: string; entries: Entry[]; callbacks: Entry[]; pending: number };

export class Entry {
  attempt = 1;
  snoozes = 0;
  /** Those that the cluster would add. */
  headers = {};
  batch?: OpenBatch;
  /** Whether the job still reserves its id. A cancellation before any attempt frees it. */
  holdsId = true;
  /** Whether an earlier job still reserved the id, so that a cancellation of this one cannot free it. */
  followsARun = false;
  /** The attempt that is running, and its latest report. */
  running?: { job: RunningJob; progress?: string };
  /** The error of the last attempt that failed. */
  error?: string;
  /** As the gateway reports it, once the job has ended. */
  result?: Result & { job: string };

  constructor(
    public job: CapturedJob,
    readonly offset: number,
  ) {}

  get id(): string {
    return `0:${this.offset}`;
  }

  get state(): string {
    const { delay_ms, deliver_at_ms = 0 } = this.job.options as Partial<NewMessage>;
    if (this.result || this.running) return this.result?.state ?? "running";
    if (this.attempt > 1) return "retrying";
    return delay_ms || deliver_at_ms > Date.now() || this.snoozes > 0 ? "delayed" : "ready";
  }

  /** The gateway's response to a request for the result. */
  get report(): object {
    const { id: job, state: status, attempt, snoozes, error } = this;
    return this.result ?? { job, state: "pending", status, attempt, snoozes, error, progress: this.running?.progress };
  }

  get message(): Message {
    const { job, offset, attempt, snoozes } = this;
    const { dedup_id: id, key, headers } = job.options as Partial<NewMessage>;
    return {
      partition: 0,
      offset,
      delivery: attempt + snoozes,
      attempt,
      snoozes,
      id,
      key,
      value: encodeData(job.data),
      headers: { ...headers, ...this.headers },
      lease: "",
    };
  }
}

export class Backlog {
  readonly waiting = new Set<Entry>();
  readonly #byName = new Map<string, Entry>(); // by queue, and position or id:ID
  readonly #batches = new Map<string, OpenBatch>();

  /** Applies the options id, untilFinished and replace. A job in the outbox is also known by the id of its row. */
  add(entry: Entry, row?: string): void {
    const {
      queue,
      options: { dedup_id: id = row, dedup_until, replace },
    } = entry.job;
    const names = [entry.id, ...(id ? [`id:${id}`] : [])].map((name) => `${queue} ${name}`);
    const old = this.#byName.get(names[1]);
    if (old && replace && this.waiting.has(old)) entry = Object.assign(old, { job: entry.job });
    else if (old?.holdsId && !replace && !(old.result && dedup_until)) entry = old;
    else this.waiting.add(Object.assign(entry, { followsARun: !!old?.holdsId }));
    for (const name of names) this.#byName.set(name, entry);
  }

  addBatch(fields: Omit<OpenBatch, "pending">): void {
    const batch = { ...fields, pending: fields.entries.length };
    this.#batches.set(batch.id, batch);
    for (const entry of batch.entries) {
      this.add(Object.assign(entry, { batch, headers: { [BATCH_HEADER]: batch.id, [KEEP_HEADER]: "1" } }));
    }
    if (batch.pending === 0) this.#endBatch(batch);
  }

  end(entry: Entry, result: Result): void {
    entry.result = { ...result, job: entry.id };
    if (entry.batch && --entry.batch.pending === 0) this.#endBatch(entry.batch);
  }

  /** Returns the gateway's response to a request about jobs or a batch, or undefined if the route is another. */
  respond(queue: string, route: string, query: URLSearchParams, body: { jobs: string[] }): object | undefined {
    const [, offset] = /^partitions\/0\/results\/(\d+)$/.exec(route) ?? [];
    const [, id, wantsResults] = /^batches\/([^/]+)(\/results)?$/.exec(route) ?? [];
    const batch = this.#batches.get(id);
    if (batch) {
      return wantsResults ? { results: batch.entries.map((entry) => entry.report), next: null } : summaryOf(batch);
    }
    if (offset) return this.#byName.get(`${queue} 0:${offset}`)?.report;
    if (route === "jobs/cancel") {
      return { results: body.jobs.map((job) => ({ job, result: this.#cancel(this.#byName.get(`${queue} ${job}`)) })) };
    }
    if (route !== "jobs/find") return undefined;
    const entry = this.#byName.get(`${queue} ${query.get("job")}`);
    if (!entry) throw new GatewayError("The capture has not recorded it", 404);
    const { id: job, state, attempt, snoozes, result, running, error = result?.error } = entry;
    const attempts = attempt - Number(!running && (!result || state === "cancelled"));
    return {
      job,
      first_job: job,
      state,
      attempts,
      attempts_known: true,
      retries: 0,
      snoozes,
      error,
      task: entry.job.task && encode(entry.job.task).slice(1, -1),
    };
  }

  #cancel(entry?: Entry): string {
    if (!entry || entry.result) return "finished";
    entry.holdsId = !!entry.running || entry.attempt > 1 || entry.followsARun;
    this.waiting.delete(entry);
    this.end(entry, { state: "cancelled", error: "it was cancelled" });
    entry.running?.job.stop("was cancelled");
    return "cancelled";
  }

  #endBatch(batch: OpenBatch): void {
    const summary = summaryOf(batch);
    const callback = batch.callbacks.find(({ job }) => job.how === (summary.failed > 0 ? "onFailure" : "then"));
    if (callback) this.waiting.add(Object.assign(callback, { headers: { [SUMMARY_HEADER]: encode(summary) } }));
  }
}

function summaryOf({ id, queue, group, entries, pending }: OpenBatch): BatchSummary {
  const total = entries.length;
  const failed = entries.filter(({ state }) => state === "dead" || state === "cancelled").length;
  return {
    batch: id,
    queue,
    group,
    state: pending > 0 ? "running" : failed > 0 ? "failed" : "succeeded",
    total,
    pending,
    succeeded: total - pending - failed,
    failed,
  };
}
