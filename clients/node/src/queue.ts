// SPDX-License-Identifier: Apache-2.0
// A queue of plain JSON jobs, with one handler for all of them.
import { type Limits, type QueueLimits, limitsOf } from "./base/values.js";
import { Client, type NewJob, type QueueOptions, type ScheduleOptions, type SendOptions } from "./jobs/client.js";
import { checkHandler, guarded } from "./jobs/handlers.js";
import { CLIENT, type Job, type RunningJob, runningJobs } from "./jobs/job.js";
import { type FailedJob, type QueueCounts, counts, failed, ping } from "./jobs/monitor.js";
import { type RetryOptions, policyOf } from "./jobs/policy.js";
import { type SentJob, jobName, sentJob } from "./jobs/results.js";
import { traced } from "./jobs/trace.js";
import { workHere } from "./worker/local.js";
import type { WorkerOptions } from "./worker/worker.js";

/**
 * A function that runs a job. If it throws, the attempt fails. It cannot be a generator function, and gets no `done`
 * callback.
 */
export type Handler<Data, Result> = (job: Job<Data>) => Result | Promise<Result>;

/** The options of `Queue.work`. */
export interface WorkOptions extends WorkerOptions, RetryOptions {
  /** A job becomes a dead letter after this many failures. It applies to the whole group. */
  attempts?: number;
}

/** A topic, and the consumer group of its workers. */
export class Queue<Data = unknown, Result = unknown> {
  /** The consumer group of the workers. */
  readonly group: string;
  readonly #client: Client;
  readonly #limits: Limits;

  constructor(
    /** The name of the queue's topic. */
    readonly name: string,
    { rate, concurrency, ...options }: QueueOptions & QueueLimits = {},
  ) {
    this.#limits = limitsOf({ rate, concurrency });
    this.#client = new Client(options);
    this.group = this.#client.group;
  }

  /** @internal */
  get [CLIENT](): Client {
    return this.#client;
  }

  /** Stores a job, whose data is sent as JSON. The sends of one turn of the event loop share a request. */
  async send(data: Data, options: SendOptions = {}): Promise<SentJob<Result>> {
    return (await this.sendMany([{ ...options, data }]))[0];
  }

  /**
   * Stores several jobs with few requests. Nothing is sent unless all of them can be encoded.
   *
   * After a GatewayError, `problem.count` is the number of jobs that are known to be stored. They need not be the first
   * ones: `problem.results` has the position of each, in the order of the jobs, and null for the others. If the message
   * says that more may be stored, only ids make it safe to send the others again.
   */
  async sendMany(jobs: readonly NewJob<Data>[]): Promise<SentJob<Result>[]> {
    const sent = await traced(this.name, this.name, undefined, () => this.#client.send(this.name, jobs));
    return sent.map((one) => sentJob(this.#client, this.name, one));
  }

  /** Returns the job with this `SentJob.id`, or with the id that it is sent with. It makes no request. */
  job(id: string | number): SentJob<Result> {
    return sentJob(this.#client, this.name, { id: jobName(id) });
  }

  /** Adds a schedule to this queue, or changes the one with this name. It is safe to repeat the call. */
  async schedule(name: string, data: Data, options: ScheduleOptions): Promise<void> {
    return this.#client.schedule(this.name, name, data, options);
  }

  /** Removes a schedule of this queue, if it exists. */
  unschedule(name: string): Promise<void> {
    return this.#client.unschedule(this.name, name);
  }

  /** Returns the number of jobs in each state, for the group of the workers. */
  counts(): Promise<QueueCounts> {
    return counts(this.#client, this.name);
  }

  /** Returns the oldest dead letters that have been neither retried nor deleted. The default limit is 100. */
  failed(options: { limit?: number } = {}): Promise<FailedJob<Data>[]> {
    return failed(this.#client, this.name, options);
  }

  /** Returns true if a gateway accepts the token and can serve requests. Otherwise it throws GatewayError. */
  ping(): Promise<true> {
    return ping(this.#client);
  }

  /**
   * Runs the handler for each job. It resolves after SIGTERM, SIGINT or `options.signal`, once the running jobs are
   * finished.
   */
  async work(
    handler: Handler<Data, Result>,
    { attempts, backoff, delays, timeout, ...options }: WorkOptions = {},
  ): Promise<void> {
    if (typeof handler !== "function") throw new TypeError("The handler must be a function");
    checkHandler(handler, 1);
    const call = guarded(handler);
    const policy = { ...policyOf({ backoff, delays, timeout }), groupAttempts: attempts };
    const perform = (job: RunningJob) => {
      job.policy = policy;
      const run = () => traced(this.name, this.name, job, async () => call(job.parse() as Job<Data>));
      return runningJobs.run(job, () => job.run(run));
    };
    this.#client.served.add(this.name);
    const source = { name: this.name, path: this.#client.queuePath(this.name), attempts, limits: this.#limits };
    await workHere({ client: this.#client, perform }, [source], [policy], options);
  }
}
