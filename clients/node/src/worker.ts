// SPDX-License-Identifier: Apache-2.0
// Runs a handler for each job.
//
// Three loops receive jobs, report their outcomes and extend their leases, each with one request for many jobs.
// A job is in #held from its receipt until its outcome is reported, and its lease is extended for that time.
import { hostname } from "node:os";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { DrmqError, GatewayError, PermanentFailure, isRetriable } from "./errors.js";
import { type Gateway, POLL_MS, RESPONSE_MS, backoff } from "./gateway.js";
import { type Duration, KEEP_HEADER, KEEP_MS_MAX, encode, milliseconds, rejectOptions, takeBatch } from "./values.js";

const LEASES_MAX = 1000; // in one request
const RESULT_BYTES_MAX = 200_000; // of one result, and of those in one request
// A worker fetches the jobs for this much time ahead, and returns those that have waited for much longer.
const AHEAD_MS = 50;
const WAITING_MS = 1000;

export interface Job<Data> {
  /** PARTITION:OFFSET, as in the tools. */
  readonly id: string;
  readonly data: Data;
  readonly key: string | null;
  /** Counts from 1. */
  readonly delivery: number;
  /** Aborted if the lease has ended, or could not be extended in time. Another worker may then run the job. */
  readonly signal: AbortSignal;
}

export type Handler<Data, Result> = (job: Job<Data>) => Result | Promise<Result>;

export interface WorkOptions {
  /** The default is 1. */
  concurrency?: number;
  /** How long the jobs of a worker that has died stay leased. The default is 30 s. */
  lease?: Duration;
  /** Applies to the whole group. */
  attempts?: number;
  /** The most jobs to fetch ahead while they are short. The default is 2000. */
  prefetch?: number;
  /** Stops the worker, which then leaves SIGTERM and SIGINT alone. */
  signal?: AbortSignal;
  /** Receives failures of jobs and of requests. The default is console.error. */
  log?: (message: string) => void;
}

interface Message {
  partition: number;
  offset: number;
  key?: string | null;
  value?: string | null;
  headers: Record<string, unknown>;
  delivery: number;
  lease: string;
}

/** Jobs with the same outcome object share a request. */
interface Outcome {
  route: string;
  fields?: object;
}

const ACK: Outcome = { route: "ack" };
const COMPLETE: Outcome = { route: "ack" };
const RELEASE: Outcome = { route: "release" };

class HeldJob implements Job<unknown> {
  readonly id: string;
  readonly key: string | null;
  readonly delivery: number;
  data: unknown;
  result = "";
  #controller?: AbortController; // made on demand, because it costs more than the rest of a job

  /** `deadline` is 0 once the lease is known to have ended. */
  constructor(readonly message: Message, readonly received: number, public deadline: number) {
    this.id = `${message.partition}:${message.offset}`;
    this.key = message.key ?? null;
    this.delivery = message.delivery;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.check(performance.now());
    return this.#controller.signal;
  }

  check(now: number): void {
    if (now >= this.deadline) this.#controller?.abort(new DrmqError(`Job ${this.id} has lost its lease`));
  }

  parse(): this {
    try {
      this.data = JSON.parse(this.message.value ?? "");
    } catch (error) {
      throw new PermanentFailure(`The job is not JSON: ${error}`);
    }
    return this;
  }

  keep(value: unknown): Outcome {
    const header = this.message.headers[KEEP_HEADER];
    const keep: unknown = Array.isArray(header) ? header.at(-1) : header;
    if (typeof keep !== "string" || !/^[1-9]\d{0,18}$/.test(keep)) return ACK;
    try {
      this.result = encode({ value: encode(value), keep_ms: Math.min(Number(keep), KEEP_MS_MAX) });
    } catch (error) {
      throw new PermanentFailure(`The result is not JSON: ${error}`);
    }
    const size = Buffer.byteLength(this.result);
    if (size > RESULT_BYTES_MAX) throw new PermanentFailure(`The result has ${size} bytes, and the limit is ${RESULT_BYTES_MAX}`);
    return COMPLETE;
  }
}

/** Lets one loop wait for a change. */
class Condition {
  #wake?: () => void;

  async until(isMet: () => boolean): Promise<void> {
    while (!isMet()) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
      await nextTurn(); // so that all jobs that end in this turn share a request
    }
  }

  notify(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

export class Worker {
  readonly #options;
  readonly #stopper = new AbortController();
  readonly #hasRoom = new Condition();
  readonly #hasOutcomes = new Condition();
  readonly #held = new Set<HeldJob>();
  readonly #waiting: HeldJob[] = [];
  readonly #outcomes = new Map<Outcome, HeldJob[]>();
  #isStopping = false;
  #isReceiving = true;
  #isExtending = false;
  #running = 0;
  #ahead = 0;
  #jobMs = 0;
  #nextWarning = 0;
  #error: unknown;

  constructor(readonly gateway: Gateway, readonly path: string, readonly handler: Handler<unknown, unknown>, options: WorkOptions) {
    const { concurrency = 1, lease = "30s", attempts, prefetch = 2000, signal, log = console.error, ...unknown } = options;
    rejectOptions(unknown);
    if (typeof handler !== "function") throw new TypeError("The handler must be a function");
    if (![concurrency, prefetch].every(Number.isInteger) || concurrency < 1 || prefetch < 0)
      throw new RangeError("concurrency must be a whole number from 1, and prefetch one from 0");
    this.#options = { concurrency, lease: milliseconds("lease", lease, 1000, 12 * 3_600_000), attempts, prefetch, signal, log };
  }

  async run(): Promise<void> {
    const { signal, lease } = this.#options;
    if (signal?.aborted) return;
    if (signal) signal.addEventListener("abort", this.#stop);
    else process.on("SIGTERM", this.#stop).on("SIGINT", this.#stop);
    const timer = setInterval(() => this.#keepLeases().catch(this.#abort), Math.min(lease / 6, WAITING_MS / 2));
    const reporter = this.#report().catch(this.#abort);
    await this.#receive().catch(this.#abort);
    this.#isReceiving = false;
    this.#hasOutcomes.notify();
    await reporter;
    clearInterval(timer);
    if (this.#error) throw this.#error;
  }

  readonly #stop = (): void => {
    process.off("SIGTERM", this.#stop).off("SIGINT", this.#stop); // a second signal has its usual effect
    this.#options.signal?.removeEventListener("abort", this.#stop);
    this.#isStopping = true;
    this.#stopper.abort();
    this.#hasRoom.notify();
    this.#releaseWaiting();
  };

  readonly #abort = (error: unknown): void => {
    this.#error ??= error;
    this.#stop();
  };

  #warn(action: string, error: unknown): void {
    if (performance.now() < this.#nextWarning) return;
    this.#nextWarning = performance.now() + 10_000;
    this.#options.log(`Cannot ${action} jobs, and will try again: ${error}`);
  }

  /** The number of jobs to request. It is 0 until that is worth a request, and while reports lag. */
  #room(): number {
    const wanted = this.#options.concurrency + this.#ahead;
    const unfinished = this.#running + this.#waiting.length;
    const room = wanted - unfinished;
    return room > this.#ahead / 2 && this.#held.size - unfinished <= wanted ? Math.min(room, LEASES_MAX) : 0;
  }

  async #receive(): Promise<void> {
    const { lease, attempts, concurrency } = this.#options;
    const name = `${hostname().slice(0, 64)}:${process.pid}`;
    const request = { lease_ms: lease, max_attempts: attempts, wait_ms: POLL_MS, wait_for_topic: true, consumer_id: name };
    const call = { method: "POST", path: `${this.path}/receive`, timeout: POLL_MS + RESPONSE_MS, signal: this.#stopper.signal };
    for (let failures = 0; ; ) {
      await this.#hasRoom.until(() => this.#isStopping || this.#room() > 0);
      if (this.#isStopping) return;
      try {
        const body = encode({ ...request, max_messages: this.#room() || 1 });
        const { messages } = await this.gateway.once<{ messages: Message[] }>({ ...call, body });
        const now = performance.now();
        for (const message of messages) {
          const job = new HeldJob(message, now, now + lease);
          this.#held.add(job);
          this.#waiting.push(job);
        }
        failures = 0;
      } catch (error) {
        if (this.#isStopping) return;
        if (!isRetriable(error)) throw error;
        this.#warn("receive", error);
        await backoff(failures++, call.signal);
      }
      if (this.#isStopping) this.#releaseWaiting();
      while (this.#running < concurrency && this.#waiting.length > 0) this.#runJobs().catch(this.#abort);
    }
  }

  async #runJobs(): Promise<void> {
    const { concurrency, prefetch } = this.#options;
    this.#running++;
    for (let job, turn = performance.now(); (job = this.#waiting.shift()); ) {
      const begin = performance.now();
      try {
        this.#settle(job, begin >= job.deadline ? RELEASE : job.keep(await this.handler(job.parse())));
      } catch (error) {
        this.#fail(job, error);
      }
      const end = performance.now();
      this.#jobMs += this.#jobMs ? (end - begin - this.#jobMs) / 16 : end - begin;
      this.#ahead = Math.min(prefetch, this.#ahead + 1, Math.floor((concurrency * AHEAD_MS) / this.#jobMs));
      this.#hasRoom.notify();
      if (end > turn + AHEAD_MS) {
        await nextTurn(); // handlers that never wait would otherwise keep timers and signals from running
        turn = performance.now();
      }
    }
    this.#running--;
    this.#hasRoom.notify();
  }

  #fail(job: HeldJob, error: unknown): void {
    const text = inspect(error);
    const reason = Buffer.from(text.replaceAll("\0", " ")).toString("utf8", 0, 1020);
    this.#settle(job, { route: "nack", fields: { reason, reject: error instanceof PermanentFailure } });
    this.#options.log(`Job ${job.id} failed in delivery ${job.delivery}: ${text}`);
  }

  #releaseWaiting(): void {
    this.#ahead = 0;
    for (const job of this.#waiting.splice(0)) this.#settle(job, RELEASE);
  }

  #settle(job: HeldJob, outcome: Outcome): void {
    const jobs = this.#outcomes.get(outcome);
    if (jobs) jobs.push(job);
    else this.#outcomes.set(outcome, [job]);
    this.#hasOutcomes.notify();
  }

  /** Returns the jobs whose leases had ended. */
  async #post(outcome: Outcome, jobs: HeldJob[], timeout?: number): Promise<HeldJob[]> {
    let body = encode({ leases: jobs.map((job) => job.message.lease), ...outcome.fields });
    if (outcome === COMPLETE) body = `${body.slice(0, -1)},"results":[${jobs.map((job) => job.result).join()}]}`;
    try {
      await this.gateway.once({ method: "POST", path: `${this.path}/${outcome.route}`, body, timeout });
      return [];
    } catch (error) {
      if (!(error instanceof GatewayError && Array.isArray(error.problem.stale))) throw error;
      const stale = new Set(error.problem.stale);
      return jobs.filter((job) => stale.has(job.message.lease));
    }
  }

  async #report(): Promise<void> {
    const { log, lease } = this.#options;
    for (let failures = 0, giveUp = Infinity; ; ) {
      await this.#hasOutcomes.until(() => this.#outcomes.size > 0 || (!this.#isReceiving && this.#held.size === 0));
      if (this.#outcomes.size === 0) return;
      const [[outcome, rest]] = this.#outcomes;
      const jobs = takeBatch(rest, RESULT_BYTES_MAX, (job) => job.result);
      this.#outcomes.delete(outcome);
      if (rest.length > 0) this.#outcomes.set(outcome, rest);
      try {
        const stale = await this.#post(outcome, jobs);
        if (stale.length > 0 && outcome !== RELEASE) log(`The leases of these jobs ended too early: ${stale.map((job) => job.id).join(" ")}`);
        [failures, giveUp] = [0, Infinity];
      } catch (error) {
        if (this.#isStopping) giveUp = Math.min(giveUp, performance.now() + Math.min(30_000, lease));
        if (isRetriable(error) && performance.now() < giveUp) {
          this.#warn(outcome.route, error);
          await backoff(failures++);
          for (const job of jobs) this.#settle(job, outcome);
          continue;
        }
        if (outcome === COMPLETE && !isRetriable(error)) {
          for (const job of jobs) this.#fail(job, error);
          continue;
        }
        log(`Cannot ${outcome.route} ${jobs.length} jobs, so they will run again: ${error}`);
        this.#abort(error);
      }
      for (const job of jobs) this.#held.delete(job);
      this.#hasRoom.notify();
    }
  }

  async #keepLeases(): Promise<void> {
    const { lease } = this.#options;
    const now = performance.now();
    if (this.#waiting.length > 0 && now > this.#waiting[0].received + WAITING_MS) this.#releaseWaiting();
    for (const job of this.#held) job.check(now);
    if (this.#isExtending) return;
    this.#isExtending = true;
    const due = [...this.#held].filter((job) => job.deadline > 0 && job.deadline < now + (lease * 2) / 3);
    const timeout = Math.min(RESPONSE_MS, Math.max(1000, lease / 3));
    try {
      while (due.length > 0) {
        const jobs = due.splice(0, LEASES_MAX);
        const stale = new Set(await this.#post({ route: "extend", fields: { lease_ms: lease } }, jobs, timeout));
        for (const job of jobs) job.deadline = stale.has(job) ? 0 : now + lease;
      }
    } catch (error) {
      this.#warn("extend", error);
    }
    this.#isExtending = false;
  }
}
