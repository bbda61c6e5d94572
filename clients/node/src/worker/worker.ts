// SPDX-License-Identifier: Apache-2.0
// Receives the jobs of some queues, hands them to a runner, and passes their outcomes to a reporter.
//
// A job is in #held from its receipt until its outcome is reported. It is first in waiting, then in #taken, and then
// with the reporter. A suspect is parked before that (suspects.ts), and a failure can wait for a signal
// (signal-wait.ts).
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Interrupted, isRetriable } from "../base/errors.js";
import { type Address, backoff } from "../base/gateway.js";
import { type Duration, type Limits, milliseconds, printable, rejectOptions } from "../base/values.js";
import type { Template } from "../jobs/client.js";
import { CANCELLED, type Message, type Outcome, RELEASE } from "../jobs/job.js";
import type { Policy } from "../jobs/policy.js";
import { watchPrograms } from "../jobs/programs.js";
import { keeperInThread } from "./lease-thread.js";
import { CONNECTING, type Keeper, type KeeperEvent, LEASES_MAX, LeaseKeeper, type Received } from "./leases.js";
import { LetterReader } from "./letters.js";
import { Pace } from "./pace.js";
import { Reporter } from "./reporter.js";
import { nameOf, withSpareAttempts } from "./runs.js";
import { watchSettings } from "./settings.js";
import { SignalWait } from "./signal-wait.js";
import { type Isolation, PARKED_MS, Suspects } from "./suspects.js";
import { Turns } from "./turns.js";
import { Condition, startBeside } from "./waiting.js";

export const LEASE_RANGE = [1000, 12 * 3_600_000] as const;
// A worker fetches the jobs for this much time ahead, or for two requests if those are slow. It returns jobs that have
// waited for much longer.
export const AHEAD_MS = 50;
const WAITING_MS = 1000;
const SWEEP_MS = 100;
const SLOW_MS = 300_000;

/** The workers that a signal has stopped, and whose jobs still run. No other worker starts meanwhile. */
const signalled = new Set<Worker>();

/** `taskAttempts` is the fewest attempts that any task of the queue has. A plain queue lacks it. */
export type Source = {
  name: string;
  path: string;
  attempts?: number;
  taskAttempts?: number;
  attemptsByTask?: [task: string, attempts: number][];
  limits: Limits;
  callbacks?: [task: string, onDead: Template | null][];
};

export interface Runner {
  /** The number of jobs that it can run at once now. */
  readonly capacity: number;
  worker?: Worker;
  /** Takes the waiting jobs for which it has room. */
  dispatch(): void;
  /** Enforces time limits. */
  sweep(now: number): void;
  /** Gives up the running jobs. */
  interrupt(): void;
  /** Only a runner with child processes has this. */
  attemptsOf?(job: HeldJob): number;
}

/** The options of a worker that runs in this process. */
export interface WorkerOptions {
  /** The number of jobs that run at once. The default is 1. */
  concurrency?: number;
  /** How long the jobs of a worker that has died stay leased. The default is 30 s. */
  lease?: Duration;
  /** The most jobs to fetch ahead while they are short. The default is 8000. */
  prefetch?: number;
  /**
   * How long a stopping worker waits for running jobs, before it returns them and throws Interrupted. By default there
   * is no limit.
   */
  stopTimeout?: Duration;
  /** Stops the worker, which then leaves SIGTERM and SIGINT alone. */
  signal?: AbortSignal;
  /** Receives failures of jobs and of requests. The default is console.error. */
  log?: (message: string) => void;
}

export class HeldJob {
  readonly id: string;
  /** When its handler was called. */
  begin = Infinity;
  /** How long it ran. */
  ms = NaN;
  outcome = RELEASE;
  policy?: Policy;
  isLost = false;
  isCancelled = false;
  /** Its child was asked to stop it, and is killed at `killAt`. */
  stop?: { reason: string; killAt: number; isHeard?: boolean };
  /** The end of the extension of its time limit, which it gets once if the event loop was blocked. */
  extendedUntil?: number;
  isSlow = false;
  onLost?: () => void;
  /** It was running in a child that died, and must not share the next one. */
  isIsolated = false;
  excuses = 0;

  constructor(
    readonly message: Message,
    readonly source: Source,
    public received: number,
  ) {
    this.id = `${message.partition}:${message.offset}`;
  }

  forgetRun(): void {
    this.begin = Infinity;
    this.onLost = undefined;
    this.stop = undefined;
    this.extendedUntil = undefined;
  }

  toString(): string {
    return nameOf(this);
  }
}

/** A stopping worker ends its receives. A draining one only waits for its jobs and their reports. */
type Phase = "running" | "stopping" | "draining";

/** What the last response says about a queue. */
type Supply =
  | "ordinary"
  // The response was full, so receives can overlap.
  | "backlog"
  // A dead worker leaves many suspects, and all but one of a response would have to be returned.
  | "suspects";

/** The state of the loop that receives from one queue. */
type Receiver = { source: Source; request: object; supply: Supply; failures: number };

export class Worker {
  /** The number of jobs to hold beyond those that run. */
  ahead = 0;
  /** The average duration of a job. */
  jobMs = 0;
  waiting: HeldJob[] = [];
  /** Whether a signal has stopped the worker. That is unknown if the application handles the signals. */
  stopSignal: "unknown" | "absent" | "received" = "unknown";
  /** Why the last request has failed. */
  outage?: string = CONNECTING;
  /** Whether a probe or systemd looks at `outage`. */
  isWatched = false;
  logsJobs = false;
  /** Is called when a request succeeds after an outage. */
  onRecovery?: () => void;
  readonly ends = { succeeded: 0, failed: 0, snoozed: 0 };
  readonly options;
  readonly hasRoom = new Condition();
  readonly #stopper = new AbortController();
  readonly #reporter: Reporter = new Reporter(this);
  readonly #held = new Set<HeldJob>();
  readonly #taken = new Set<HeldJob>();
  readonly #suspects = new Suspects();
  readonly #signalWait = new SignalWait();
  readonly #turns = new Turns(AHEAD_MS);
  readonly #pace = new Pace();
  readonly #limited = new Set<Source>(); // the queues that have a concurrency
  readonly #notices = new Map<string, string | undefined>();
  #phase: Phase = "running";
  #isolation: Isolation = { state: "none" };
  #keeper?: Keeper;
  #interruptAt = Infinity;
  #polls = 0;
  #requested = 0; // the jobs that further receives have asked for
  #aheadMs = AHEAD_MS;
  #nextWarning = 0;
  #error: unknown;

  /**
   * `blocked` is set if handlers run on this event loop. It is how long they may block it without losing their leases.
   */
  constructor(
    readonly address: Address,
    readonly sources: Source[],
    readonly runner: Runner,
    options: WorkerOptions,
    readonly blocked?: number,
  ) {
    const {
      concurrency = 1,
      lease = "30s",
      prefetch = 8000,
      stopTimeout,
      signal,
      log = console.error,
      ...unknown
    } = options;
    rejectOptions(unknown);
    if (![concurrency, prefetch].every(Number.isInteger) || concurrency < 1 || prefetch < 0) {
      throw new RangeError("concurrency must be a whole number from 1, and prefetch one from 0");
    }
    const stopMs = stopTimeout === undefined ? Infinity : milliseconds("stopTimeout", stopTimeout);
    this.options = {
      lease: milliseconds("lease", lease, ...LEASE_RANGE),
      stopMs,
      prefetch,
      signal,
      log: (text: string) => log(printable(text)),
    };
    if (!signal) this.stopSignal = "absent";
    runner.worker = this;
  }

  get isStopping(): boolean {
    return this.#phase !== "running";
  }

  get isFinished(): boolean {
    return this.#phase === "draining" && this.#held.size === 0;
  }

  /** Whether the jobs of a round trip need several requests. These can overtake each other. */
  get isDistant(): boolean {
    return this.ahead > LEASES_MAX && this.#aheadMs > AHEAD_MS;
  }

  async run(): Promise<void> {
    const { signal } = this.options;
    if (signal ? signal.aborted : signalled.size > 0) return;
    if (!signal) watchPrograms();
    if (signal) signal.addEventListener("abort", this.#stop);
    else process.on("SIGTERM", this.#onSignal).on("SIGINT", this.#onSignal);
    const keeper = await this.#startKeeper();
    this.#keeper = keeper;
    watchSettings(this.address, this.sources, this.#stopper.signal, this.options.log).catch(() => {});
    const timer = setInterval(() => this.#sweep(), SWEEP_MS);
    const reporting = this.#reporter.run(keeper).catch(this.abort);
    await Promise.all(this.sources.map((source) => this.#serve(keeper, source).catch(this.abort)));
    this.#phase = "draining";
    this.#reporter.hasWork.notify();
    await reporting;
    clearInterval(timer);
    keeper.close();
    signalled.delete(this);
    if (this.#error) throw this.#error;
  }

  /** Stops the worker, which then throws `error`. */
  readonly abort = (error: unknown): void => {
    this.#error ??= error;
    this.#stop();
  };

  /** Returns the running jobs of a stopping worker to their queues. */
  interrupt(): void {
    const running = [...this.#taken].filter((job) => job.begin < Infinity);
    this.#interruptAt = Infinity;
    if (running.length > 0) {
      this.#error ??= new Interrupted(`These jobs were interrupted, and will run again: ${running.join(", ")}`);
    }
    this.runner.interrupt();
  }

  take(): HeldJob | undefined {
    const job = this.waiting.shift();
    if (job) this.#taken.add(job);
    return job;
  }

  /** Tells the broker that a taken job with `message.confirm` starts. Returns false if the job must not run. */
  async confirmStart(job: HeldJob): Promise<boolean> {
    for (let failures = 0; !job.isLost; failures++) {
      this.ahead = 0; // fetching ahead gains nothing while each job waits for a commit
      try {
        const stale = await this.#keeper?.settle(job.source.path, "start", [job.message.lease], "");
        return stale?.length === 0;
      } catch (error) {
        this.warn(`Cannot start jobs, and will try again: ${error}`);
        await backoff(isRetriable(error) ? failures : 10, this.#stopper.signal);
        if (this.isStopping || !isRetriable(error)) break;
      }
    }
    return false;
  }

  /** Takes back jobs that the runner has not run to their end. They are the next to run. */
  putBack(jobs: HeldJob[]): void {
    if (jobs.length === 0) return;
    for (const job of jobs) {
      job.forgetRun();
      this.#taken.delete(job);
    }
    this.waiting.unshift(...jobs);
    this.#release((job) => this.isStopping || job.isLost || job.isCancelled);
  }

  finish(job: HeldJob, outcome: Outcome, ms?: number): void {
    job.ms = ms ?? performance.now() - job.begin;
    this.#taken.delete(job);
    this.#conclude(job, outcome);
    this.hasRoom.notify();
    if (ms === undefined) return;
    this.jobMs += this.jobMs ? (ms - this.jobMs) / 16 : ms;
    const fitting = ((this.runner.capacity || 1) * this.#aheadMs) / this.jobMs;
    // The doubled window leaves room for a pace that still rises.
    const finishing = this.#pace.record(job.received, performance.now(), 2 * this.#aheadMs);
    this.ahead = Math.floor(Math.min(this.options.prefetch, this.ahead + 3, fitting, finishing));
  }

  progress(job: HeldJob, text: string): void {
    this.#keeper?.progress(job.source.path, job.message.lease, text);
  }

  forget(jobs: HeldJob[]): void {
    for (const job of jobs) this.#held.delete(job);
    this.#advanceIsolation();
    this.hasRoom.notify();
  }

  /** Logs at most one warning in 10 seconds. */
  warn(text: string): void {
    if (performance.now() < this.#nextWarning) return;
    this.#nextWarning = performance.now() + 10_000;
    this.options.log(text);
  }

  async #startKeeper(): Promise<Keeper> {
    const { blocked } = this;
    const { lease, log } = this.options;
    const confirmFrom = Math.min(...this.sources.map((source) => source.taskAttempts ?? 2 ** 32 - 1));
    const runsTasks = this.sources.some((source) => source.taskAttempts);
    const options = { address: this.address, lease, patience: blocked ?? Infinity, confirmFrom, runsTasks };
    const notify = (event: KeeperEvent) => {
      if ("lost" in event) this.#lose(event.path, new Set(event.lost));
      else if ("cancelled" in event) this.#cancel(event.path, new Set(event.cancelled));
      else if ("warning" in event) this.warn(event.warning);
      else this.#setOutage(event.outage);
    };
    if (blocked === undefined) return new LeaseKeeper(options, notify);
    return keeperInThread(options, notify).catch((error: unknown) => {
      log(
        "Cannot start a thread, so handlers that block the event loop can lose their leases. " +
          `If drmq is bundled, make it external. ${error}`,
      );
      return new LeaseKeeper(options, notify);
    });
  }

  get #isCutOff(): boolean {
    return this.outage !== undefined && this.outage !== CONNECTING;
  }

  #setOutage(outage: string | undefined): void {
    if (this.#isCutOff && !outage) this.onRecovery?.();
    this.outage = outage;
  }

  readonly #onSignal = (): void => {
    this.stopSignal = "received";
    signalled.add(this);
    this.#stop();
  };

  readonly #stop = (): void => {
    if (this.isStopping) return;
    process.off("SIGTERM", this.#onSignal).off("SIGINT", this.#onSignal); // a second signal has its usual effect
    this.options.signal?.removeEventListener("abort", this.#stop);
    this.#phase = "stopping";
    this.#interruptAt = performance.now() + this.options.stopMs;
    this.#stopper.abort();
    this.#keeper?.cancel();
    this.hasRoom.notify();
    if (this.#isolation.state === "parked") this.#reporter.add(this.#isolation.job, RELEASE);
    this.#isolation = { state: "none" };
    this.#release(() => true);
  };

  /** Logs a state when it changes. */
  #notice(subject: string, text: string | undefined, otherwise?: string): void {
    const line = text === undefined ? otherwise : `${subject}: ${text}`;
    if (this.#notices.get(subject) !== text && line) this.options.log(line);
    this.#notices.set(subject, text);
  }

  #sweep(): void {
    const now = performance.now();
    this.#keeper?.beat();
    const stale = this.#release((job) => now > job.received + WAITING_MS && !job.isIsolated && !this.#isSuspect(job));
    for (const job of stale) this.#turns.owe(job.source);
    for (const job of this.#taken) {
      if (job.isSlow || now < job.begin + SLOW_MS) continue;
      job.isSlow = true;
      this.options.log(`Job ${job} has been running for ${SLOW_MS / 60_000} minutes`);
    }
    this.runner.sweep(now);
    this.hasRoom.notify(); // the runner may have taken the jobs that had waited too long for #roomIn
    if (this.stopSignal === "received" || !this.#signalWait.isWaiting(now)) {
      for (const [job, outcome] of this.#signalWait.takeAll()) this.#conclude(job, outcome);
    }
    this.#advanceIsolation();
    if (now > this.#interruptAt) this.interrupt();
  }

  #lose(path: string, leases: Set<string>): void {
    for (const job of this.#held) {
      if (job.source.path !== path || !leases.has(job.message.lease)) continue;
      job.isLost = true;
      if (this.#taken.has(job)) job.onLost?.();
    }
    this.#release((job) => job.isLost);
  }

  #cancel(path: string, leases: Set<string>): void {
    for (const job of this.#held) {
      if (job.isCancelled || job.source.path !== path || !leases.has(job.message.lease)) continue;
      job.isCancelled = true;
      this.options.log(`Job ${job} was cancelled`);
    }
    this.#release((job) => job.isCancelled);
  }

  /** Decides whether a failure counts. The broker ends a cancelled job, and records a nack as an attempt. */
  #conclude(job: HeldJob, outcome: Outcome): void {
    if (job.isCancelled && outcome.route === "nack") {
      return this.#reporter.add(job, outcome.isDeclined ? RELEASE : CANCELLED);
    }
    if (outcome.isExcusable && this.stopSignal === "received") {
      const log = "has failed, but keeps its attempt, because a signal has stopped its programs";
      return this.#reporter.add(job, { ...RELEASE, log });
    }
    const mayWait = outcome.isExcusable && this.stopSignal === "absent";
    if (mayWait && this.#signalWait.hold(job, outcome, performance.now())) return;
    this.#reporter.add(job, outcome);
  }

  #release(matches: (job: HeldJob) => boolean): HeldJob[] {
    const jobs = this.waiting.filter(matches);
    if (jobs.length === 0) return jobs;
    this.waiting = this.waiting.filter((job) => !matches(job));
    this.ahead = 0;
    for (const job of jobs) this.#reporter.add(job, RELEASE);
    return jobs;
  }

  /** The number of jobs to request. It is 0 until that is worth a request, and while reports lag. */
  #room(): number {
    const { capacity } = this.runner;
    if (this.#isIsolating || capacity === 0) return 0;
    const wanted = capacity + this.ahead;
    const unfinished = this.#taken.size + this.waiting.length;
    const room = wanted - unfinished - this.#requested;
    const isWorthRequest = room > Math.min(this.ahead / 2, LEASES_MAX - 1);
    const unreported = this.#held.size - unfinished;
    return isWorthRequest && unreported <= wanted ? Math.min(room, LEASES_MAX) : 0;
  }

  /**
   * Returns how many jobs to request from a queue, so that prefetching does not defeat its limits. Jobs that collect
   * behind a slow one would start together, whatever the queue's rate. A waiting job also counts against the queue's
   * concurrency, which an idle worker could use.
   */
  #roomIn(source: Source): number {
    if (performance.now() > (this.waiting.at(0)?.received ?? Infinity) + 2 * this.#aheadMs) return 0;
    const room = this.#room();
    if (room === 0 || !this.#limited.has(source)) return room;
    const held = [...this.#held].filter((job) => job.source === source).length;
    return Math.max(0, Math.min(room, this.runner.capacity - held));
  }

  async #serve(keeper: Keeper, source: Source): Promise<void> {
    if (!source.callbacks) return this.#receive(keeper, source);
    const reader = new LetterReader(this.address, source, {
      ...this.options,
      signal: this.#stopper.signal,
      warn: (text) => this.warn(text),
    });
    await reader.begin(() => (this.outage = undefined));
    await Promise.all([reader.run().catch(this.abort), this.#receive(keeper, source)]);
  }

  async #receive(keeper: Keeper, source: Source): Promise<void> {
    const request = {
      max_attempts: source.attempts,
      consumer_id: `${hostname().slice(0, 64)}:${process.pid}`,
      ...source.limits,
    };
    const receiver: Receiver = { source, request, supply: "ordinary", failures: 0 };
    const further: Promise<void>[] = [];
    while (!this.isStopping) {
      await this.hasRoom.until(() => this.isStopping || this.#roomIn(source) > 0);
      const delay = this.#turns.delayOf(source);
      if (delay > 0) await sleep(delay);
      const room = this.#roomIn(source);
      if (this.isStopping || room === 0) continue;
      this.#turns.take(source);
      const isFurther = receiver.supply === "backlog" && this.isDistant;
      const count = receiver.supply === "suspects" ? 1 : room;
      const receipt = this.#receiveOnce(keeper, receiver, count, isFurther).catch(this.abort);
      await (isFurther ? startBeside(further, receipt) : receipt);
    }
    await Promise.all(further);
  }

  /**
   * Makes one receive request. `isFurther` marks an additional one, which runs in parallel with others of its queue.
   */
  async #receiveOnce(keeper: Keeper, receiver: Receiver, count: number, isFurther: boolean): Promise<void> {
    const { source, request } = receiver;
    this.#polls++;
    if (isFurther) this.#requested += count;
    try {
      const begin = performance.now();
      // During an outage the request does not wait, because a long poll would delay the news that the cluster is back.
      const isBrief = isFurther || this.#isCutOff || (this.isWatched && this.outage);
      const reply = await keeper.receive(source.path, {
        ...request,
        max_messages: count,
        ...(isBrief && { wait_ms: 0 }),
      });
      // Only a full response to a request for several jobs is unlikely to have waited for them.
      const isFull = count > 1 && reply.messages.length === count;
      if (isFull) this.#aheadMs = Math.min(WAITING_MS / 2, Math.max(AHEAD_MS, 2 * (performance.now() - begin)));
      receiver.failures = 0;
      await this.#confirmSpare(keeper, source, reply.messages);
      this.#accept(source, reply);
      if (this.#isIsolating) receiver.supply = "suspects";
      else receiver.supply = isFull ? "backlog" : "ordinary";
    } catch (error) {
      if (receiver.supply === "backlog") receiver.supply = "ordinary";
      if (this.isStopping) return;
      if (!isRetriable(error)) throw error;
      this.warn(`Cannot receive jobs, and will try again: ${error}`);
      receiver.failures++;
    } finally {
      this.#polls--;
      if (isFurther) this.#requested -= count;
      this.hasRoom.notify();
      this.#advanceIsolation();
    }
    this.runner.dispatch();
    if (receiver.failures > 0) await backoff(receiver.failures - 1, this.#stopper.signal);
  }

  /**
   * Confirms in one request the start of those jobs that have attempts left after this one.
   *
   * The broker asks for a confirmation from a single attempt number on, the lowest limit of any task. It therefore also
   * asks for jobs of tasks with more attempts. Those can be confirmed early, so that they need no request of their own
   * when they start. If this request fails, each job is confirmed at its start.
   */
  async #confirmSpare(keeper: Keeper, source: Source, messages: Message[]): Promise<void> {
    const spare = withSpareAttempts(source, messages);
    if (spare.length === 0 || this.isStopping) return;
    const leases = spare.map(({ lease }) => lease);
    const stale = new Set(await keeper.settle(source.path, "start", leases, "").catch(() => leases));
    for (const message of spare) message.confirm = stale.has(message.lease);
  }

  #accept(source: Source, { messages, paused, warning, limited }: Received): void {
    const now = performance.now();
    if (messages.length > 0 && limited) this.#limited.add(source);
    else if (messages.length > 0) this.#limited.delete(source);
    for (const message of messages) this.#admit(new HeldJob(message, source, now));
    if (this.isStopping) return void this.#release(() => true);
    if (this.#isIsolating) {
      this.#release((job) => !job.isIsolated);
      if (messages.length === 0) return; // the empty response of a cancelled poll says nothing about the queue
    }
    this.#notice(`Queue ${source.name} is paused`, paused, `Queue ${source.name} is no longer paused`);
    this.#notice(`Queue ${source.name}`, warning);
  }

  #admit(job: HeldJob): void {
    this.#held.add(job);
    const mayPark = job.message.crashed && !this.#isIsolating && !this.isStopping;
    if (mayPark && this.#suspects.mustRunAlone(job, this.runner)) {
      this.#isolation = { state: "parked", job };
      this.#keeper?.cancel();
    } else {
      this.waiting.push(job);
    }
  }

  get #isIsolating(): boolean {
    return this.#isolation.state !== "none";
  }

  #isSuspect(job: HeldJob): boolean {
    return this.#isolation.state !== "none" && this.#isolation.job === job;
  }

  #advanceIsolation(): void {
    const isolation = this.#isolation;
    switch (isolation.state) {
      case "parked": {
        const waitsForJobs = this.#held.size > 1 && performance.now() < isolation.job.received + PARKED_MS;
        if (this.#polls === 0 && !waitsForJobs) this.#runAlone(isolation.job);
        return;
      }
      case "alone":
        if (!this.#held.has(isolation.job)) this.#isolation = { state: "none" };
    }
  }

  #runAlone(job: HeldJob): void {
    this.#isolation = { state: "alone", job };
    if (job.isLost) return this.#reporter.add(job, RELEASE);
    this.#notice("Some jobs run alone", "their last worker has died");
    this.#suspects.countRun();
    this.waiting.push(job);
    this.runner.dispatch();
  }
}
