// SPDX-License-Identifier: Apache-2.0
// The jobs that a capture has yet to run, and the results of those that it has run.
import { SUMMARY_HEADER } from "./batch.js";
import type { CapturedJob } from "./capture.js";
import type { NewMessage } from "./client.js";
import type { Message } from "./job.js";
import { BATCH_HEADER, KEEP_HEADER, encode } from "./values.js";

type Result = { state: "done" | "gone" | "dead"; value?: string; error?: string };
type OpenBatch = { id: string; queue: string; group: string; entries: Entry[]; callbacks: Entry[]; pending: number };

export class Entry {
  attempt = 1;
  snoozes = 0;
  /** Those that the cluster would add. */
  headers = {};
  batch?: OpenBatch;
  /** As the gateway reports it, once the job has ended. */
  result?: Result & { job: string };

  constructor(public job: CapturedJob, readonly offset: number) {}

  get message(): Message {
    const { job, offset, attempt, snoozes } = this;
    const { dedup_id: id, key, headers } = job.options as Partial<NewMessage>;
    return { partition: 0, offset, delivery: attempt + snoozes, attempt, snoozes, id, key, value: encode(job.data), headers: { ...headers, ...this.headers }, lease: "" };
  }
}

export class Backlog {
  readonly waiting = new Set<Entry>();
  readonly #byId = new Map<string, Entry>();
  readonly #byRoute = new Map<string, { result?: object }>();

  /** Applies the options id, untilFinished and replace. */
  add(entry: Entry): void {
    const { dedup_id, dedup_until, replace } = entry.job.options;
    const [key, route] = [`${entry.job.queue} ${dedup_id ?? ""}`, `partitions/0/results/${entry.offset}`];
    const old = dedup_id ? this.#byId.get(key) : undefined;
    if (old && replace && this.waiting.has(old)) entry = Object.assign(old, { job: entry.job });
    else if (old && !replace && !(old.result && dedup_until)) entry = old;
    else this.waiting.add(entry);
    this.#byId.set(key, entry);
    this.#byRoute.set(route, entry);
  }

  addBatch(fields: Omit<OpenBatch, "pending">): void {
    const batch = { ...fields, pending: fields.entries.length };
    for (const entry of batch.entries) this.waiting.add(Object.assign(entry, { batch, headers: { [BATCH_HEADER]: batch.id, [KEEP_HEADER]: "1" } }));
    if (batch.pending === 0) this.#endBatch(batch);
  }

  end(entry: Entry, result: Result): void {
    entry.result = { ...result, job: `0:${entry.offset}` };
    if (entry.batch && --entry.batch.pending === 0) this.#endBatch(entry.batch);
  }

  /** Returns what the gateway would report about a job or a batch that has ended. */
  response(route: string): object | undefined {
    return this.#byRoute.get(route)?.result;
  }

  #endBatch({ id, queue, group, entries, callbacks }: OpenBatch): void {
    const results = entries.map((entry) => entry.result);
    const [total, failed] = [results.length, results.filter((result) => result?.state === "dead").length];
    const summary = { batch: id, queue, group, state: failed > 0 ? "failed" : "succeeded", total, pending: 0, succeeded: total - failed, failed };
    this.#byRoute.set(`batches/${id}`, { result: summary }).set(`batches/${id}/results`, { result: { results, next: null } });
    const callback = callbacks.find(({ job }) => job.how === (failed > 0 ? "onFailure" : "then"));
    if (callback) this.waiting.add(Object.assign(callback, { headers: { [SUMMARY_HEADER]: encode(summary) } }));
  }
}
