// SPDX-License-Identifier: Apache-2.0
// For unit tests: takes the place of the gateway, so that all the checks of a real send still apply.
import type { BatchSummary } from "./batch.js";
import { type Client, type NewMessage, capturing } from "./client.js";
import { Codec } from "./codec.js";
import { DrmqError } from "./errors.js";
import type { Call, Gateway } from "./gateway.js";
import { type Progress, RunningJob } from "./job.js";
import { encode } from "./values.js";

export interface CapturedJob {
  how: "send" | "chain" | "batch" | "then" | "onFailure" | "schedule" | "outbox";
  queue: string;
  /** A job of a plain queue has only `data`. */
  task?: string;
  /** As the task would get them. */
  args: unknown[];
  data: unknown;
  /** With the names of the HTTP API. */
  options: Record<string, unknown>;
}

type Message = NewMessage & { topic?: string };
type NewBatch = { topic: string; parts?: number[]; jobs?: Message[]; then?: Message; on_failure?: Message; keep_ms?: number };

class Capture {
  /** What would have been sent. A task that throws chains nothing. */
  readonly jobs: CapturedJob[] = [];
  readonly progress: Progress[] = [];
  /** Of the tasks that are called. */
  attempt = 1;
  snoozes = 0;
  readonly #outer = { connection: capturing.connection, run: capturing.run, recordRows: capturing.recordRows };
  readonly #parts: Message[][] = [];
  readonly #results = new Map<string, object[]>();

  constructor() {
    const request = async (call: Call) => this.#request(call);
    const gateway = { once: request, retry: request } as unknown as Gateway;
    Object.assign(capturing, { connection: { address: { url: "capture" }, gateway, created: new Map() }, run: this.#run });
    capturing.recordRows = (queue, rows) => this.#record("outbox", queue, rows);
  }

  close(): void {
    Object.assign(capturing, this.#outer);
  }

  /** Returns the summary of a batch that has ended with these results and errors, as the argument for a callback. */
  batch(outcomes: readonly unknown[]): BatchSummary {
    const [batch, total, failed] = [`1:${this.#results.size}`, outcomes.length, outcomes.filter((outcome) => outcome instanceof Error).length];
    this.#results.set(`batches/${batch}/results`, outcomes.map((outcome, i) =>
      outcome instanceof Error ? { job: `0:${i}`, state: "dead", error: String(outcome) } : { job: `0:${i}`, state: "done", value: encode(new Codec().encode(outcome)) }));
    return { batch, queue: "tasks", group: "workers", state: failed > 0 ? "failed" : "succeeded", total, pending: 0, succeeded: total - failed, failed };
  }

  #record(how: CapturedJob["how"], queue: string, messages: Message[]): void {
    for (const { value, topic = queue, ...options } of messages) {
      const data = JSON.parse(value);
      const codec = capturing.codecs.get(data?.task);
      const args = codec ? (codec.decode(data.args) as unknown[]).map((arg, i) => (data.omitted?.includes(i) ? undefined : arg)) : [];
      this.jobs.push({ how, queue: topic, task: codec && data.task, args, data, options });
    }
  }

  #recordBatch({ topic, parts = [], jobs = [], then, on_failure, keep_ms }: NewBatch): void {
    const withKeep = (job: Message) => (JSON.parse(job.value).keep ? { ...job, keep_ms } : job);
    this.#record("batch", topic, [...parts.flatMap((part) => this.#parts[part]), ...jobs].map(withKeep));
    this.#record("then", topic, then ? [then] : []);
    this.#record("onFailure", topic, on_failure ? [on_failure] : []);
  }

  #request({ method, path, body }: Call): object {
    const [, name = "", route] = /\/topics\/([^/?]+)\/?([^?]*)/.exec(path) ?? [];
    const [topic, first, request] = [decodeURIComponent(name), this.jobs.length, JSON.parse(body ?? "null")];
    const until = path.includes("dedup_until=finished") && { dedup_until: "finished" };
    if (route === "produce") this.#record("send", topic, request.map((message: Message) => ({ ...message, ...until })));
    else if (route === "batches/parts") return { part: this.#parts.push(request.jobs) - 1 };
    else if (route === "batches") this.#recordBatch({ ...request, topic });
    else if (method === "PUT") this.#record("schedule", topic, [{ ...request, name: decodeURIComponent(path.replace(/.*\//, "")) }]);
    else if (this.#results.has(route)) return { results: this.#results.get(route), next: null };
    else if (route) throw new DrmqError("A capture runs no jobs, so it has no results or states. Use startNode() for that");
    return { batch: `0:${first}`, results: this.jobs.slice(first).map((_, i) => ({ partition: 0, offset: first + i })) };
  }

  readonly #run = async (client: Client, queue: string, data: unknown, call: (job: RunningJob) => Promise<unknown>): Promise<unknown> => {
    const job = new RunningJob({ partition: 0, offset: 0, value: encode(data), headers: {}, delivery: this.attempt, snoozes: this.snoozes, lease: "" }, queue, client, () => {});
    const check = job.progress; // it reports only now and then
    Object.assign(job, { progress: (progress: Progress) => (check(progress), void this.progress.push(JSON.parse(encode(progress)))) });
    const running = call(job);
    const { followUps = "{}" } = await job.run(() => running);
    const { jobs = [], batches = [] } = JSON.parse(followUps);
    this.#record("chain", queue, jobs);
    for (const batch of batches) this.#recordBatch(batch);
    return running;
  };
}

export type { Capture };

/** Until it is closed, nothing is sent, and `task.call()` runs a task as a job. It needs no server. */
export function startCapture(): Capture {
  return new Capture();
}
