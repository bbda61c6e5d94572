// SPDX-License-Identifier: Apache-2.0
// For unit tests: takes the place of the gateway, so that all the checks of a real send still apply.
import { Codec } from "../base/codec.js";
import { DrmqError } from "../base/errors.js";
import type { Call, Gateway } from "../base/gateway.js";
import { encode, encodeData, parseData, rejectOptions } from "../base/values.js";
import type { BatchSummary } from "../jobs/batch.js";
import { type Client, type NewMessage, capturedTasks, capturing, taskKey } from "../jobs/client.js";
import { type Message as Delivery, type Outcome, type Performer, type Progress, RunningJob } from "../jobs/job.js";
import { callbackFor } from "../worker/dead.js";
import { Backlog, Entry } from "./backlog.js";

/** A job that a capture has recorded. */
export interface CapturedJob {
  /** The call or the option that caused the job. */
  how: "send" | "chain" | "batch" | "then" | "onFailure" | "onDead" | "schedule" | "outbox";
  /** The name of the job's queue. */
  queue: string;
  /** The name of the job's task. A job of a plain queue has none. */
  task?: string;
  /** The arguments, as the task would get them. */
  args: unknown[];
  /** The job's value, decoded from JSON. */
  data: unknown;
  /** The job's options, with the names of the HTTP API. */
  options: Record<string, unknown>;
}

type Message = NewMessage & { topic?: string };
type NewBatch = {
  topic: string;
  group?: string;
  parts?: number[];
  jobs?: Message[];
  then?: Message;
  on_failure?: Message;
  keep_ms?: number;
};

const fieldsOf = ({ fields = "", reason }: Outcome) => ({ reason, ...JSON.parse(`{${fields.slice(1)}}`) });

/** Keeps the error itself, of which an outcome has only the text. */
class CapturingJob extends RunningJob {
  error: unknown;

  override run(handler: () => unknown, convert?: (value: unknown) => unknown): Promise<Outcome> {
    return super.run(
      () => (async () => handler())().catch((error: unknown) => Promise.reject((this.error = error))),
      convert,
    );
  }
}

/** Records jobs for a unit test, without a server. `startCapture` returns one. */
class Capture {
  /** What would have been sent. A task that throws chains nothing. */
  readonly jobs: CapturedJob[] = [];
  /** The reports of `Job.progress`. */
  readonly progress: Progress[] = [];
  /** The last error of each job that has failed in `run`. */
  readonly errors: unknown[] = [];
  /** Set it to choose the `Job.attempt` of the tasks that the test calls. */
  attempt = 1;
  /** Set it to choose the `Job.snoozes` of the tasks that the test calls. */
  snoozes = 0;
  readonly #outer = { connection: capturing.connection, run: capturing.run, recordRows: capturing.recordRows };
  #backlog = new Backlog();
  readonly #parts: Message[][] = [];
  readonly #results = new Map<string, object[]>();

  constructor() {
    const request = async (call: Call) => this.#request(call);
    const gateway = { once: request, retry: request } as unknown as Gateway;
    Object.assign(capturing, {
      connection: { address: { url: "capture" }, gateway, created: new Map() },
      run: this.#run,
    });
    capturing.recordRows = (queue, rows, ids) => this.#record("outbox", queue, rows, ids);
  }

  /** Ends the capture, so that jobs are sent again. */
  close(): void {
    Object.assign(capturing, this.#outer);
  }

  /** Returns the summary of a batch that has ended with these results and errors, as the argument for a callback. */
  batch(outcomes: readonly unknown[]): BatchSummary {
    const batch = `1:${this.#results.size}`;
    const total = outcomes.length;
    const failed = outcomes.filter((outcome) => outcome instanceof Error).length;
    this.#results.set(
      `batches/${batch}/results`,
      outcomes.map((outcome, i) =>
        outcome instanceof Error
          ? { job: `0:${i}`, state: "dead", error: String(outcome) }
          : { job: `0:${i}`, state: "done", value: encodeData(new Codec().encode(outcome)) },
      ),
    );
    return {
      batch,
      queue: "tasks",
      group: "workers",
      state: failed > 0 ? "failed" : "succeeded",
      total,
      pending: 0,
      succeeded: total - failed,
      failed,
    };
  }

  /**
   * Runs the recorded tasks and all that follow from them, without delays. Returns the job of each attempt.
   * It throws the first error of a task, which ends that job. With `retry`, a job uses all of its attempts instead.
   */
  async run({ retry = false, limit = 10_000, ...unknown }: { retry?: boolean; limit?: number } = {}): Promise<
    CapturedJob[]
  > {
    rejectOptions(unknown);
    const ran = [];
    this.#noticeClear();
    for (const entry of this.#backlog.waiting) {
      if (capturing.run !== this.#run) throw new DrmqError("A capture can run jobs only until it is closed");
      if (ran.length >= limit) {
        throw new DrmqError(`Task ${entry.job.task} is still waiting after ${limit} attempts in all`);
      }
      this.#backlog.waiting.delete(entry);
      const app = capturedTasks.get(taskKey(entry.job.queue, entry.job.task))?.performer;
      if (!app) continue;
      ran.push(entry.job);
      await this.#attempt(app, entry, retry);
    }
    return ran;
  }

  async #attempt(app: Performer, entry: Entry, retry: boolean): Promise<void> {
    const job = this.#newJob(entry.message, entry.job.queue, app.client, entry);
    entry.running = { job };
    const outcome = await app.perform(job);
    entry.running = undefined;
    if (job.isStopped) return;
    const { reason, reject, snooze } = fieldsOf(outcome);
    if (outcome.route === "ack") {
      if (outcome.log) process.emitWarning(`Job ${job.id} ${outcome.log}`);
      this.#recordFollowUps(job.queue, outcome);
      this.#backlog.end(
        entry,
        outcome.result
          ? { state: "done", value: JSON.parse(outcome.result).value }
          : { state: "gone", error: "it was sent without keepResult" },
      );
    } else if (snooze || (retry && !reject)) {
      if (!snooze) entry.error = reason;
      entry[snooze ? "snoozes" : "attempt"]++;
      this.#backlog.waiting.add(entry);
    } else {
      this.errors.push(job.error ?? new DrmqError(reason));
      this.#backlog.end(entry, { state: "dead", error: reason });
      this.#recordDeath(job, reason);
      if (!retry) throw this.errors.at(-1);
    }
  }

  /** A test may empty `jobs` to discard what its set-up has sent. */
  #noticeClear(): void {
    if (this.jobs.length === 0) this.#backlog = new Backlog();
  }

  #record(how: CapturedJob["how"], queue: string, messages: Message[], rows: string[] = []): Entry[] {
    this.#noticeClear();
    return messages.map(({ value, topic = queue, ...options }, i) => {
      const data = parseData(value) as { task?: string; args?: unknown; omitted?: number[] };
      const codec = capturedTasks.get(taskKey(topic, data?.task))?.codec;
      const args = codec
        ? (codec.decode(data.args) as unknown[]).map((arg, i) => (data.omitted?.includes(i) ? undefined : arg))
        : [];
      const entry = new Entry({ how, queue: topic, task: codec && data.task, args, data, options }, this.jobs.length);
      this.jobs.push(entry.job);
      if (!["schedule", "batch", "then", "onFailure"].includes(how)) this.#backlog.add(entry, rows[i]);
      return entry;
    });
  }

  #recordBatch({ topic, group = "workers", parts = [], jobs = [], then, on_failure, keep_ms }: NewBatch): void {
    const id = `0:${this.jobs.length}`;
    const entries = this.#record(
      "batch",
      topic,
      [...parts.flatMap((part) => this.#parts[part]), ...jobs].map((job) => ({ ...job, keep_ms })),
    );
    const callbacks = [
      ...this.#record("then", topic, then ? [then] : []),
      ...this.#record("onFailure", topic, on_failure ? [on_failure] : []),
    ];
    this.#backlog.addBatch({ id, queue: topic, group, entries, callbacks });
  }

  #request({ method, path, body }: Call): object {
    const [, name = "", route, search] = /\/topics\/([^/?]+)\/?([^?]*)(.*)/.exec(path) ?? [];
    const topic = decodeURIComponent(name);
    const first = this.jobs.length;
    const request = JSON.parse(body ?? "null");
    const query = new URLSearchParams(search);
    const until = query.has("dedup_until") && { dedup_until: "finished" };
    const response = this.#backlog.respond(topic, route, query, request);
    // A wait for an unfinished job gets no "pending" response, because nothing would run the job during the wait.
    if (response && !(query.has("wait_ms") && ["pending", "running"].includes(Object(response).state))) return response;
    if (route === "produce") {
      this.#record(
        "send",
        topic,
        request.map((message: Message) => ({ ...message, ...until })),
      );
    } else if (route === "batches/parts") return { part: this.#parts.push(request.jobs) - 1 };
    else if (route === "batches") this.#recordBatch({ ...request, topic });
    else if (method === "PUT") {
      this.#record("schedule", topic, [{ ...request, name: decodeURIComponent(path.replace(/.*\//, "")) }]);
    } else if (this.#results.has(route)) return { results: this.#results.get(route), next: null };
    else if (route) {
      throw new DrmqError(
        "A capture runs no jobs before run(), and then has only their results. Use startNode() for more",
      );
    }
    return {
      batch: `0:${first}`,
      results: this.jobs.slice(first).map((_, i) => ({ partition: 0, offset: first + i })),
    };
  }

  #newJob(message: Delivery, queue: string, client: Client, entry?: Entry): CapturingJob {
    const job = new CapturingJob(message, queue, client, () => {});
    const check = job.progress; // it reports only now and then
    const progress = (report: Progress) => {
      check(report);
      const text = encodeData(report);
      this.progress.push(parseData(text) as Progress);
      if (entry?.running) entry.running.progress = text;
    };
    return Object.assign(job, { progress });
  }

  #recordDeath({ task, queue, message, attempt }: RunningJob, error: string): void {
    const template = capturedTasks.get(taskKey(queue, task))?.performer?.onDead?.(task);
    if (template) {
      this.#record("onDead", queue, [
        JSON.parse(encode(callbackFor(template, queue, { ...message, origin: message, error, attempts: attempt }))),
      ]);
    }
  }

  #recordFollowUps(queue: string, { followUps = "{}" }: Outcome): void {
    const { jobs = [], batches = [] } = JSON.parse(followUps);
    this.#record("chain", queue, jobs);
    for (const batch of batches) this.#recordBatch(batch);
  }

  readonly #run = async (
    client: Client,
    queue: string,
    data: unknown,
    call: (job: RunningJob) => Promise<unknown>,
  ): Promise<unknown> => {
    const job = this.#newJob(
      {
        partition: 0,
        offset: 0,
        value: encodeData(data),
        headers: {},
        delivery: this.attempt,
        snoozes: this.snoozes,
        lease: "",
      },
      queue,
      client,
    );
    const running = call(job);
    const outcome = await job.run(() => running);
    const { reject, reason } = fieldsOf(outcome);
    if (reject) this.#recordDeath(job, reason);
    else this.#recordFollowUps(queue, outcome);
    return running;
  };
}

export type { Capture };

/** Until it is closed, nothing is sent, and `task.call()` runs a task as a job. It needs no server. */
export function startCapture(): Capture {
  return new Capture();
}
