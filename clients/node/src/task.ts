// SPDX-License-Identifier: Apache-2.0
// Sends the jobs of one task: singly, after the current job, or as a batch.
import { randomUUID } from "node:crypto";
import type { Codec } from "./base/codec.js";
import { type Duration, KEEP_MS_MAX, asId, encode, milliseconds, rejectOptions } from "./base/values.js";
import { type BatchSummary, STARTER, type SentBatch, outboxBatch, prepareBatch, sentBatch } from "./jobs/batch.js";
import {
  type Client,
  type NewJob,
  type NewMessage,
  type ScheduleOptions,
  type SendOptions,
  type Template,
  capturedTasks,
  capturing,
  taskKey,
} from "./jobs/client.js";
import type { Performer, RunningJob } from "./jobs/job.js";
import { type SentJob, checkId, isPosition, jobName, otherTask, sentJob } from "./jobs/results.js";
import { type Headers, traceHeaders, traced } from "./jobs/trace.js";
import { TEMPLATE } from "./worker/dead.js";
import { type Connection, type OutboxPool, hasRow, insertRows } from "./outbox/outbox.js";
import type { Transaction } from "./outbox/transactions.js";

const BATCH_KEEP_MS = 7 * 86_400_000;
const NO_CONNECTION = "Chains, callbacks and schedules take no connection. Send a task that starts them";

/** The parts of an App that its tasks use. */
type Owner = {
  client: Client;
  outbox?: OutboxPool;
  codec: Codec;
  hooks: ((headers: Headers, task: string) => void)[];
  running: () => RunningJob;
  idPrefix: string;
  queues: string[];
  performer: () => Performer | undefined;
  call: (name: string, queue: string, args: unknown[], data: () => object, isKept: boolean) => Promise<unknown>;
};
/** The argument of a task that can be called with exactly one. */
type Item<Args extends unknown[]> = [Args[0]] extends Args ? Args[0] : never;
/** The arguments of a task after the first. */
type Rest<Args extends unknown[]> = Args extends [unknown, ...infer Others] ? Others : never;
/** A task that takes the summary of a batch. */
export type Callback = {
  /** The name of the task. */
  readonly name: string;
  /** Sends a job of the task. */
  send: (summary: BatchSummary) => unknown;
};

/** The options of `Task.options`. */
export interface TaskSendOptions extends SendOptions {
  /** The task's own queue, or one of the App's `queues`. */
  queue?: string;
  /** The job is a row of the outbox in this transaction, or in that of this client of pg. */
  connection?: Connection | Transaction;
}

/** The options of `Task.batch` and `Task.chainBatch`. */
export interface BatchOptions {
  /** This task is sent once, if all jobs have succeeded. */
  then?: Callback;
  /** This task is sent instead, when all jobs have ended and some have failed. */
  onFailure?: Callback;
  /**
   * How long the results are stored, which must be longer than the batch takes. The default is 7 days, or a longer
   * keepResult.
   */
  keep?: Duration;
}

/** A function that workers can run. `App.task` and `App.declare` return one. */
export class Task<Args extends unknown[], Result> {
  readonly #owner: Owner;
  readonly #options: TaskSendOptions;
  readonly #bound: unknown[];

  /** @internal */
  constructor(
    owner: Owner,
    /** The name by which workers find the task. */
    readonly name: string,
    /** The name of the queue to which its jobs are sent. */
    readonly queue: string,
    options: TaskSendOptions,
    bound: unknown[] = [],
  ) {
    this.#owner = owner;
    this.#options = options;
    this.#bound = bound;
  }

  /** Returns the task with other options for sending, as in `welcome.options({ delay: "1h" }).send(42)`. */
  options(given: TaskSendOptions): Task<Args, Result> {
    const { queue = this.queue, ...options } = given;
    if (!this.#owner.queues.includes(queue)) {
      throw new TypeError(
        `Queue ${encode(queue)} is not declared for task ${this.name}. Add it to new App(QUEUE, { queues })`,
      );
    }
    const headers = { ...this.#options.headers, ...options.headers };
    return new Task(this.#owner, this.name, queue, { ...this.#options, ...options, headers }, this.#bound);
  }

  /** Fixes the arguments after the first, which is then an item of a batch, or its summary. A second call adds more. */
  bind(...rest: Rest<Args>): Task<[Args[0]], Result> {
    return new Task(this.#owner, this.name, this.queue, this.#options, [...this.#bound, ...rest]);
  }

  /**
   * Runs the handler directly. During a capture, it runs as a job, and its arguments and a kept result pass through
   * JSON.
   */
  async call(...args: Args): Promise<Result> {
    return (await this.#owner.call(
      this.name,
      this.queue,
      [...args, ...this.#bound],
      () => this.#data(args),
      this.#options.keepResult !== undefined,
    )) as Result;
  }

  /** Stores a job that calls the task with these arguments. Use `options` for a delay, an id or a priority. */
  async send(...args: Args): Promise<SentJob<Result>> {
    return (await this.sendMany([args]))[0];
  }

  /** Sends a job for each list of arguments. `Queue.sendMany` explains how to resume after an error. */
  async sendMany(calls: readonly Readonly<Args>[]): Promise<SentJob<Result>[]> {
    const { client, outbox } = this.#owner;
    if (this.#options.id !== undefined && calls.length > 1) throw new TypeError("Several jobs cannot have the same id");
    const { connection, untilFinished, replace } = this.#options;
    if (connection !== undefined) {
      if (!outbox) {
        throw new TypeError(
          "No worker would forward this job. Pass the connection's pool to new App(QUEUE, { outbox })",
        );
      }
      const messages = () => calls.map((args) => client.message(this.#job(args, true), undefined, true));
      const ids = await traced(this.name, this.queue, undefined, async () =>
        insertRows(connection, outbox, this.queue, messages(), untilFinished),
      );
      // If the row cannot be read, that is an error only if it could become a new job: if it replaces the job that was
      // found, or that job may have freed its id. Otherwise the row is a duplicate of that job.
      const isWaiting = (id: string) => (state: string) =>
        hasRow(outbox, id).catch((error: unknown) =>
          untilFinished || replace || ["cancelled", "expired"].includes(state) ? Promise.reject(error) : false,
        );
      const rowOf = (id: string) => ({ isWaiting: this.#id === undefined ? undefined : isWaiting(id) });
      return ids.map((id) =>
        sentJob(
          client,
          this.queue,
          { id: `id:${this.#id ?? id}`, replaces: replace ? this.#id : undefined },
          this.#decode,
          this.name,
          rowOf(id),
        ),
      );
    }
    const sent = await traced(this.name, this.queue, undefined, async () =>
      client.send(
        this.queue,
        calls.map((args) => this.#job(args)),
      ),
    );
    // The send has succeeded, so a failure of this check must not look like its own.
    const other =
      this.#id !== undefined &&
      sent[0]?.duplicate &&
      (await otherTask(client, this.queue, sent[0].id, this.name).catch(() => undefined));
    if (other) {
      process.emitWarning(
        `Task ${this.name} was not sent, because task ${other} has used the id "${this.#id}". ` +
          "To keep them apart, remove idsPerTask: false from the App",
      );
    }
    return sent.map((one) => sentJob(client, this.queue, one, this.#decode, one.duplicate ? this.name : undefined));
  }

  /** In a task, sends a job if that task succeeds, atomically with its acknowledgement. */
  chain(...args: Args): void {
    const { client, running } = this.#owner;
    running().addFollowUp(client, this.queue, client.message(this.#job(args)));
  }

  /** Sends a job for each item, either all of them or none. `options({ id })` makes it safe to send the batch twice. */
  async batch(items: Iterable<Item<Args>>, options: BatchOptions = {}): Promise<SentBatch<Result>> {
    const { client } = this.#owner;
    const { connection, priority, ...rest } = this.#options;
    if (connection !== undefined) {
      const task = new Task<Args, Result>(this.#owner, this.name, this.queue, { ...rest, priority }, this.#bound);
      if (capturing.connection) return task.batch(items, options);
      const jobs = await traced(this.name, this.queue, undefined, async () => task.#items(items));
      const text = encode({ ...task.#batch(options), jobs, group: client.group });
      const terms = {
        connection,
        priority,
        keepResult: "7d",
        id: this.#id === undefined ? undefined : `${STARTER}:${this.#id}`,
      } as const;
      const starter = await new Task<string[], string>(
        { ...this.#owner, idPrefix: "" },
        STARTER,
        this.queue,
        terms,
      ).send(randomUUID(), text);
      const counts = { total: jobs.length, pending: jobs.length, succeeded: 0, failed: 0 };
      return outboxBatch(
        starter,
        { batch: "", queue: this.queue, group: client.group, state: "sending", ...counts },
        (id) => this.sentBatch(id),
      );
    }
    const id = this.#id ?? randomUUID();
    const headers = { "Idempotency-Key": /[^\t -~\x80-\xff]/.test(id) ? encodeURIComponent(id) : id };
    const { batch } = await traced(this.name, this.queue, undefined, async () => {
      const body = await prepareBatch(client, this.queue, this.#items(items), this.#batch(options));
      return client.request<{ batch: string }>({
        method: "POST",
        path: `${client.queuePath(this.queue)}/batches`,
        body,
        headers,
      });
    });
    return this.sentBatch(batch);
  }

  /** In a task, sends a batch if that task succeeds, atomically with its acknowledgement. */
  chainBatch(items: Iterable<Item<Args>>, options: BatchOptions = {}): void {
    const { client, running } = this.#owner;
    if (this.#options.id !== undefined) throw new TypeError("A chained batch takes no id");
    const { batches } = running().followUps(client, this.queue);
    batches.push(
      prepareBatch(client, this.queue, this.#items(items), {
        ...this.#batch(options),
        topic: this.queue,
        group: client.group,
      }),
    );
    batches.at(-1)?.catch(() => {}); // it is awaited when the task returns
  }

  /**
   * Returns the job with this `SentJob.id`, or with the id that it is sent with. It makes no request. If the job
   * belongs to another task, its methods throw NoResult.
   */
  job(id: string | number): SentJob<Result> {
    const [name, bare] = [jobName(id, this.#owner.idPrefix), jobName(id)];
    const rivalId = isPosition(name) ? `id:${this.#owner.idPrefix}${name}` : undefined;
    const sent = { id: name, formerId: bare === name ? undefined : bare, rivalId };
    return sentJob(this.#owner.client, this.queue, sent, this.#decode, this.name);
  }

  /** Returns the batch with this id, for example `summary.batch` in a callback. */
  sentBatch(id: string): SentBatch<Result> {
    return sentBatch(this.#owner.client, this.queue, checkId("batch", id), this.#decode);
  }

  /** Adds a recurring job, or changes the one of that name. The same definition changes nothing. */
  async schedule(name: string, options: ScheduleOptions, ...args: Args): Promise<void> {
    if (this.#options.connection !== undefined) throw new TypeError(NO_CONNECTION);
    await this.#owner.client.schedule(this.queue, name, this.#data(args), {
      ...this.#options,
      ...options,
    } as ScheduleOptions);
  }

  /** Removes a schedule of the task's queue, if it exists. */
  unschedule(name: string): Promise<void> {
    return this.#owner.client.unschedule(this.queue, name);
  }

  /** @internal */
  [TEMPLATE](parent: Client): Template {
    this.#owner.client.checkFollows(parent, this.queue);
    const { connection, ...options } = this.#options;
    if (connection !== undefined) throw new TypeError(NO_CONNECTION);
    if (options.id !== undefined) {
      throw new TypeError("An onDead callback cannot have an id, because it is sent for many jobs");
    }
    return { ...this.#owner.client.message({ ...options, data: this.#data([null]) }, {}), topic: this.queue };
  }

  readonly #decode = (json: unknown) => this.#owner.codec.decode(json);

  get #id(): string | undefined {
    const id = asId(this.#options.id);
    return id && this.#owner.idPrefix + id;
  }

  #data(first: readonly unknown[]): object {
    if (!Array.isArray(first)) throw new TypeError("The arguments of each job must be an array");
    const { codec, performer } = this.#owner;
    if (capturing.connection) capturedTasks.set(taskKey(this.queue, this.name), { codec, performer: performer() });
    const args = [...first, ...this.#bound];
    // JSON turns undefined into null, which would not select a parameter's default.
    while (args.length > 0 && args.at(-1) === undefined) args.pop();
    const omitted = args.flatMap((value, i) => (value === undefined ? [i] : []));
    return { task: this.name, args: this.#owner.codec.encode(args), omitted: omitted.length > 0 ? omitted : undefined };
  }

  #job(args: readonly unknown[], isRow = false): NewJob<unknown> {
    const { connection, ...options } = this.#options;
    if (connection !== undefined && !isRow) throw new TypeError(NO_CONNECTION);
    const headers = { ...this.#options.headers };
    for (const hook of this.#owner.hooks) hook(headers, this.name);
    return { ...options, id: this.#id, headers, data: this.#data(args) };
  }

  #items(items: Iterable<unknown>): NewMessage[] {
    if (typeof items === "string" || !items?.[Symbol.iterator]) {
      throw new TypeError("The items must be an array or another iterable");
    }
    const trace = traceHeaders();
    return Array.from(items, (item) =>
      this.#owner.client.message({ ...this.#job([item]), id: undefined, keepResult: undefined }, trace),
    );
  }

  #batch({ then, onFailure, keep, ...unknown }: BatchOptions): object {
    rejectOptions(unknown);
    const callback = (task?: Callback) => {
      if (task === undefined) return undefined;
      if (!(task instanceof Task)) throw new TypeError("The callback of a batch must be a task");
      if (task.#id !== undefined) throw new TypeError("A callback cannot have an id. Give it to the batch");
      task.#owner.client.checkFollows(this.#owner.client, task.queue);
      return { ...task.#owner.client.message(task.#job([])), topic: task.queue };
    };
    const own = Math.max(BATCH_KEEP_MS, milliseconds("keepResult", this.#options.keepResult ?? 0, 0, KEEP_MS_MAX));
    const keep_ms = milliseconds("keep", keep ?? own, 1, KEEP_MS_MAX);
    return { then: callback(then), on_failure: callback(onFailure), keep_ms };
  }
}
