// SPDX-License-Identifier: Apache-2.0
// Receives the jobs of some queues, hands them to a runner, and reports their outcomes, with one request for many jobs.
//
// A job is in #held from its receipt until its outcome is reported. It is first in waiting, then in #taken, and then in
// #outcomes. A job whose last worker has died is a suspect. It runs while no other job is held, so that it costs no
// other job an attempt if it ends this worker too.
import { hostname } from "node:os";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { GatewayError, Interrupted, isRetriable } from "../base/errors.js";
import { type Address, Gateway, backoff } from "../base/gateway.js";
import {
  APP_HEADER,
  type Duration,
  type Limits,
  SCHEDULE_HEADER,
  encode,
  milliseconds,
  rejectOptions,
  takeBatch,
  printable,
} from "../base/values.js";
import type { Template } from "../jobs/client.js";
import { type Message, type Outcome, RELEASE, RESULT_BYTES_MAX, failure } from "../jobs/job.js";
import type { Policy } from "../jobs/policy.js";
import { watchPrograms } from "../jobs/programs.js";
import { keeperInThread } from "./lease-thread.js";
import { CONNECTING, type Keeper, type KeeperEvent, LEASES_MAX, LeaseKeeper, type Received } from "./leases.js";
import { LetterReader } from "./letters.js";
import { Pace } from "./pace.js";
import { endOf, nameOf, runsField } from "./runs.js";

export const LEASE_RANGE = [1000, 12 * 3_600_000] as const;
// A worker fetches the jobs for this much time ahead, or for two requests if those are slow. It returns jobs that have
// waited for much longer.
export const AHEAD_MS = 50;
const WAITING_MS = 1000;
// The most receives or reports in flight, if one cannot carry the jobs of a round trip.
const REQUESTS_MAX = 8;
const SWEEP_MS = 100;
const SETTINGS_MS = 60_000; // between two checks of the group's stored settings
const SLOW_MS = 300_000;
// A signal to all processes of a service can reach a job's programs first, so such a failure waits for the worker's
// own signal. To keep frequent failures fast, the next wait begins only after a pause.
const SIGNAL_MS = 500;
const SIGNAL_PAUSE_MS = 5000;
// A suspect waits no longer for the running jobs, which might be waiting for its result.
const PARKED_MS = 60_000;
// A dead worker leaves many jobs that it had only fetched, after those that it was running. If this many have run alone,
// or two for each that runs at once, the others run normally while they have attempts to spare.
const ALONE_JOBS = 16;
// A job that arrives from a dead worker in a later attempt always runs alone.
const SPARE_ATTEMPTS = 3;
const OTHER_APPS_MAX = 100; // that a worker warns of

/** The workers that a signal has stopped, and whose jobs still run. No other worker starts meanwhile. */
const draining = new Set<Worker>();

/** `taskAttempts` is the fewest attempts that any task of the queue has. A plain queue lacks it. `app` is the name of the App. */
export type Source = {
  name: string;
  app?: string;
  path: string;
  attempts?: number;
  taskAttempts?: number;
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
  /** How long a stopping worker waits for running jobs, before it returns them and throws Interrupted. By default there is no limit. */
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

  toString(): string {
    return nameOf(this);
  }
}

/** Lets loops wait for a change. */
class Condition {
  readonly #wakes: (() => void)[] = [];

  async until(isMet: () => boolean): Promise<void> {
    while (!isMet()) {
      await new Promise<void>((resolve) => this.#wakes.push(resolve));
      await nextTurn(); // so that all jobs that end in this turn share a request
    }
  }

  notify(): void {
    while (this.#wakes.length > 0) this.#wakes.shift()?.();
  }
}

export class Worker {
  /** The number of jobs to hold beyond those that run. */
  ahead = 0;
  /** The average duration of a job. */
  jobMs = 0;
  waiting: HeldJob[] = [];
  /** Whether a signal has stopped the worker. It is undefined if the application handles the signals. */
  isSignalled?: boolean;
  /** Why the last request has failed. */
  outage?: string = CONNECTING;
  /** Whether a probe or systemd looks at `outage`. */
  isWatched = false;
  logsJobs = false;
  /** Is called when a request succeeds after an outage. */
  onRecovery?: () => void;
  readonly ends = { succeeded: 0, failed: 0, snoozed: 0 };
  readonly options;
  readonly #stopper = new AbortController();
  readonly hasRoom = new Condition();
  readonly #hasOutcomes = new Condition();
  readonly #held = new Set<HeldJob>();
  readonly #taken = new Set<HeldJob>();
  readonly #outcomes = new Map<string, HeldJob[]>(); // by the request that they can share
  readonly #notices = new Map<string, string | undefined>();
  readonly #passedOver = new Set<Source>(); // queues whose jobs were returned, because others came first
  readonly #limited = new Set<Source>(); // the queues that have a concurrency
  readonly #doubtful: [HeldJob, Outcome][] = []; // failures that wait for a signal until #doubtEnd
  #doubtEnd = -Infinity;
  readonly #otherApps = new Set<string>();
  #keeper?: Keeper;
  #suspect?: { job: HeldJob; isParked: boolean };
  #isStopping = false;
  #isReceiving = true;
  #hasLostRuns = false;
  #interruptAt = Infinity;
  #polls = 0;
  #requested = 0; // the jobs that further receives have asked for
  #reportFailures = 0;
  #giveUp = Infinity;
  #ranAlone = 0;
  #lastCrash = -Infinity;
  #aheadMs = AHEAD_MS;
  readonly #pace = new Pace();
  #nextWarning = 0;
  #error: unknown;

  /** `blocked` is set if handlers run on this event loop. It is how long they may block it without losing their leases. */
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
    if (![concurrency, prefetch].every(Number.isInteger) || concurrency < 1 || prefetch < 0)
      throw new RangeError("concurrency must be a whole number from 1, and prefetch one from 0");
    const stopMs = stopTimeout === undefined ? Infinity : milliseconds("stopTimeout", stopTimeout);
    this.options = {
      lease: milliseconds("lease", lease, ...LEASE_RANGE),
      stopMs,
      prefetch,
      signal,
      log: (text: string) => log(printable(text)),
    };
    if (!signal) this.isSignalled = false;
    runner.worker = this;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  async run(): Promise<void> {
    const { signal } = this.options;
    if (signal ? signal.aborted : draining.size > 0) return;
    if (!signal) watchPrograms();
    if (signal) signal.addEventListener("abort", this.#stop);
    else process.on("SIGTERM", this.#onSignal).on("SIGINT", this.#onSignal);
    const keeper = (this.#keeper = await this.#startKeeper());
    this.#checkSettings().catch(() => {}); // it ends when the worker stops
    const timer = setInterval(() => this.#sweep(), SWEEP_MS);
    const reporter = this.#report(keeper).catch(this.abort);
    await Promise.all(this.sources.map((source) => this.#serve(keeper, source).catch(this.abort)));
    this.#isReceiving = false;
    this.#hasOutcomes.notify();
    await reporter;
    clearInterval(timer);
    keeper.close();
    draining.delete(this);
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
    if (running.length > 0)
      this.#error ??= new Interrupted(`These jobs were interrupted, and will run again: ${running.join(", ")}`);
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
        return (await this.#keeper?.settle(job.source.path, "start", [job.message.lease], ""))?.length === 0;
      } catch (error) {
        this.#warn(`Cannot start jobs, and will try again: ${error}`);
        await backoff(isRetriable(error) ? failures : 10, this.#stopper.signal);
        if (this.#isStopping || !isRetriable(error)) break;
      }
    }
    return false;
  }

  /** Takes back jobs that the runner has not run to their end. They are the next to run. */
  putBack(jobs: HeldJob[]): void {
    if (jobs.length === 0) return;
    for (const job of jobs)
      this.#taken.delete(
        Object.assign(job, { begin: Infinity, onLost: undefined, stop: undefined, extendedUntil: undefined }),
      );
    this.waiting.unshift(...jobs);
    this.#release((job) => this.#isStopping || job.isLost || job.isCancelled);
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

  /** Warns once of each stored setting that differs from the code. The worker may lack the right to read them. */
  async #checkSettings(): Promise<void> {
    const gateway = new Gateway(this.address, 1);
    for (
      let known: string[] = [];
      ;
      await sleep(SETTINGS_MS, undefined, { signal: this.#stopper.signal, ref: false })
    ) {
      try {
        const texts = await this.#differences(gateway);
        for (const text of texts) if (!known.includes(text)) this.options.log(text);
        known = texts;
      } catch (error) {
        if (error instanceof GatewayError && error.status === 403) return;
      }
    }
  }

  async #differences(gateway: Gateway): Promise<string[]> {
    type Stored = { topic: string; rate: unknown; concurrency: unknown; set_by: Record<string, string> };
    type Settings = { group: string; max_attempts: number; set_by: Record<string, string>; queues?: Stored[] } & Record<
      "rate" | "concurrency" | "per_key",
      unknown
    >;
    const [{ path, taskAttempts }] = this.sources;
    const call = {
      method: "GET",
      path: path.replace(/topics\/[^/]*$/, "settings"),
      timeout: 5000,
      signal: this.#stopper.signal,
    };
    const { group, max_attempts: tries, set_by, queues = [], ...ofGroup } = await gateway.once<Settings>(call);
    const texts = [];
    const attempts = Math.max(...this.sources.map((source) => source.attempts ?? 0));
    // Tasks count their own attempts, so only a lower limit affects them.
    if (
      set_by.max_attempts === "administrator" &&
      tries &&
      attempts &&
      (taskAttempts ? tries < attempts : tries !== attempts)
    ) {
      texts.push(`The option attempts is overridden: drmqctl groups alter has set it to ${tries} for group ${group}`);
    }
    for (const name of ["rate", "concurrency", "per_key"] as const) {
      const [isByWorker, option] = [set_by[name] === "worker", name.replace("_", "-")];
      // The libraries have no option for a limit per key, so an administrator's is expected.
      if ((ofGroup[name] ?? "none") === "none" || (!isByWorker && name === "per_key")) continue;
      texts.push(
        `All queues of group ${group} have the limit --${option}=${ofGroup[name]}, which ${isByWorker ? "another worker" : "an administrator"} has set. ` +
          `To remove it, run: drmqctl groups alter ${group} --${option}=default`,
      );
    }
    for (const { name: queue, limits } of this.sources) {
      const stored = queues.find(({ topic }) => topic === queue);
      for (const name of ["rate", "concurrency"] as const) {
        const [author, text] =
          `queue_${name}` in limits
            ? ["administrator", "because drmqctl groups alter overrides the code"]
            : ["worker", "which another or an earlier worker has set. To remove it, pass 0"];
        if (stored?.set_by[name] === author) texts.push(`Queue ${queue} has the ${name} ${stored[name]}, ${text}`);
      }
    }
    return texts;
  }

  async #startKeeper(): Promise<Keeper> {
    const {
      blocked,
      options: { lease, log },
    } = this;
    const confirmFrom = Math.min(...this.sources.map((source) => source.taskAttempts ?? 2 ** 32 - 1));
    const options = { address: this.address, lease, patience: blocked ?? Infinity, confirmFrom };
    const notify = (event: KeeperEvent) => {
      if ("lost" in event) this.#lose(event.path, new Set(event.lost));
      else if ("cancelled" in event) this.#cancel(event.path, new Set(event.cancelled));
      else if ("warning" in event) this.#warn(event.warning);
      else this.#setOutage(event.outage);
    };
    if (blocked === undefined) return new LeaseKeeper(options, notify);
    return keeperInThread(options, notify).catch((error: unknown) => {
      log(
        `Cannot start a thread, so handlers that block the event loop can lose their leases. If drmq is bundled, make it external. ${error}`,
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
    this.isSignalled = true;
    draining.add(this);
    this.#stop();
  };

  readonly #stop = (): void => {
    if (this.#isStopping) return;
    process.off("SIGTERM", this.#onSignal).off("SIGINT", this.#onSignal); // a second signal has its usual effect
    this.options.signal?.removeEventListener("abort", this.#stop);
    this.#isStopping = true;
    this.#interruptAt = performance.now() + this.options.stopMs;
    this.#stopper.abort();
    this.#keeper?.cancel();
    this.hasRoom.notify();
    if (this.#suspect?.isParked) this.#settle(this.#suspect.job, RELEASE);
    this.#suspect = undefined;
    this.#release(() => true);
  };

  #warn(text: string): void {
    if (performance.now() < this.#nextWarning) return;
    this.#nextWarning = performance.now() + 10_000;
    this.options.log(text);
  }

  /** Logs a state when it changes. */
  #notice(subject: string, text: string | undefined, otherwise?: string): void {
    const line = text === undefined ? otherwise : `${subject}: ${text}`;
    if (this.#notices.get(subject) !== text && line) this.options.log(line);
    this.#notices.set(subject, text);
  }

  #sweep(): void {
    const now = performance.now();
    this.#keeper?.beat();
    const stale = this.#release(
      (job) => now > job.received + WAITING_MS && !job.isIsolated && job !== this.#suspect?.job,
    );
    for (const job of stale) this.#passedOver.add(job.source);
    for (const job of this.#taken) {
      if (job.isSlow || now < job.begin + SLOW_MS) continue;
      job.isSlow = true;
      this.options.log(`Job ${job} has been running for ${SLOW_MS / 60_000} minutes`);
    }
    this.runner.sweep(now);
    this.hasRoom.notify(); // the runner may have taken the jobs that had waited too long for #roomIn
    if (this.isSignalled || now > this.#doubtEnd)
      for (const [job, outcome] of this.#doubtful.splice(0)) this.#conclude(job, outcome);
    this.#advanceSuspect();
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

  /** Decides whether a failure counts. The broker ends a cancelled job when it is returned. */
  #conclude(job: HeldJob, outcome: Outcome): void {
    if (job.isCancelled && outcome.route === "nack") return this.#settle(job, RELEASE);
    if (!outcome.isExcusable || this.isSignalled === undefined) return this.#settle(job, outcome);
    if (this.isSignalled)
      return this.#settle(job, {
        ...RELEASE,
        log: "has failed, but keeps its attempt, because a signal has stopped its programs",
      });
    const now = performance.now();
    if (now > this.#doubtEnd + SIGNAL_PAUSE_MS) this.#doubtEnd = now + SIGNAL_MS;
    if (now < this.#doubtEnd) this.#doubtful.push([job, outcome]);
    else this.#settle(job, outcome);
  }

  #release(matches: (job: HeldJob) => boolean): HeldJob[] {
    const jobs = this.waiting.filter(matches);
    if (jobs.length === 0) return jobs;
    this.waiting = this.waiting.filter((job) => !matches(job));
    this.ahead = 0;
    for (const job of jobs) this.#settle(job, RELEASE);
    return jobs;
  }

  /** The number of jobs to request. It is 0 until that is worth a request, and while reports lag. */
  #room(): number {
    const { capacity } = this.runner;
    if (this.#suspect || capacity === 0) return 0;
    const wanted = capacity + this.ahead;
    const unfinished = this.#taken.size + this.waiting.length;
    const room = wanted - unfinished - this.#requested;
    return room > Math.min(this.ahead / 2, LEASES_MAX - 1) && this.#held.size - unfinished <= wanted
      ? Math.min(room, LEASES_MAX)
      : 0;
  }

  /**
   * Keeps fetching ahead from undoing a limit. Jobs that collect behind a slow one would start together, whatever their rate.
   * A waiting job also takes up its queue's concurrency, which an idle worker could use.
   */
  #roomIn(source: Source): number {
    if (performance.now() > (this.waiting.at(0)?.received ?? Infinity) + 2 * this.#aheadMs) return 0;
    const room = this.#room();
    if (room === 0 || !this.#limited.has(source)) return room;
    return Math.max(
      0,
      Math.min(room, this.runner.capacity - [...this.#held].filter((job) => job.source === source).length),
    );
  }

  /** Whether the jobs of a round trip need several requests. These can overtake each other. */
  #isDistant(): boolean {
    return this.ahead > LEASES_MAX && this.#aheadMs > AHEAD_MS;
  }

  async #startBeside(requests: Promise<void>[], request: Promise<void>): Promise<void> {
    if (requests.push(request.catch(this.abort)) === REQUESTS_MAX) await requests.shift();
  }

  async #serve(keeper: Keeper, source: Source): Promise<void> {
    if (!source.callbacks) return this.#receive(keeper, source);
    const reader = new LetterReader(this.address, source, {
      ...this.options,
      signal: this.#stopper.signal,
      warn: (text) => this.#warn(text),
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
    const further: Promise<void>[] = [];
    let [failures, hadSuspect, hasBacklog] = [0, false, false];
    const receiveOnce = async (count: number, isFurther: boolean) => {
      this.#polls++;
      if (isFurther) this.#requested += count;
      try {
        const begin = performance.now();
        const isBrief = isFurther || this.#isCutOff || (this.isWatched && this.outage); // a long poll would not show that the cluster is back
        const reply: Received = await keeper.receive(source.path, {
          ...request,
          max_messages: count,
          ...(isBrief && { wait_ms: 0 }),
        });
        // Only a full response to a request for several jobs is unlikely to have waited for them.
        hasBacklog = count > 1 && reply.messages.length === count;
        if (hasBacklog) this.#aheadMs = Math.min(WAITING_MS / 2, Math.max(AHEAD_MS, 2 * (performance.now() - begin)));
        failures = 0;
        this.#accept(source, reply);
        hadSuspect = this.#suspect !== undefined;
      } catch (error) {
        hasBacklog = false;
        if (this.#isStopping) return;
        if (!isRetriable(error)) throw error;
        this.#warn(`Cannot receive jobs, and will try again: ${error}`);
        failures++;
      } finally {
        this.#polls--;
        if (isFurther) this.#requested -= count;
        this.hasRoom.notify();
        this.#advanceSuspect();
      }
      this.runner.dispatch();
      if (failures > 0) await backoff(failures - 1, this.#stopper.signal);
    };
    while (!this.#isStopping) {
      await this.hasRoom.until(() => this.#isStopping || this.#roomIn(source) > 0);
      // Without a head start for the others, a queue with a backlog of long jobs would win every time.
      const rank = [...this.#passedOver, source].indexOf(source);
      if (rank > 0) await sleep(rank * AHEAD_MS);
      const room = this.#roomIn(source);
      if (this.#isStopping || room === 0) continue;
      if (this.#passedOver.has(source)) setTimeout(() => this.#passedOver.delete(source), AHEAD_MS);
      // A dead worker leaves many suspects, and all but one of a response would have to be returned.
      if (hasBacklog && !hadSuspect && this.#isDistant()) await this.#startBeside(further, receiveOnce(room, true));
      else await receiveOnce(hadSuspect ? 1 : room, false).catch(this.abort);
    }
    await Promise.all(further);
  }

  /** Decides about a job whose last worker has died. */
  #mustRunAlone(job: HeldJob): boolean {
    const { attempt = 0 } = job.message;
    const attempts = this.runner.attemptsOf?.(job);
    if (job.received > this.#lastCrash + PARKED_MS) this.#ranAlone = 0;
    this.#lastCrash = job.received;
    // A job rarely ends more than its own child, so it is isolated only before its attempts run out.
    if (attempts) return attempt >= Math.min(attempts, SPARE_ATTEMPTS + 1) && attempt <= attempts;
    return (
      this.#ranAlone < Math.max(ALONE_JOBS, 2 * this.runner.capacity) ||
      attempt >= Math.min(job.source.attempts ?? 3, SPARE_ATTEMPTS + 1)
    );
  }

  #warnOfOtherApp({ name, app, taskAttempts }: Source, { headers }: Message): void {
    const other = headers[APP_HEADER];
    if (typeof other !== "string" || other === app || !taskAttempts || !(SCHEDULE_HEADER in headers)) return;
    if (this.#otherApps.has(other) || this.#otherApps.size === OTHER_APPS_MAX) return;
    this.#otherApps.add(other);
    this.options.log(
      `This worker of ${app ? `App "${app}"` : "an App without a name"} has received a job from a schedule of App ${encode(other.slice(0, 64))}, ` +
        `because both use queue ${name}. Give each its own queue, with new App({ queue: NAME })`,
    );
  }

  #accept(source: Source, { messages, paused, warning, limited }: Received): void {
    const now = performance.now();
    if (messages.length > 0) this.#limited[limited ? "add" : "delete"](source);
    for (const message of messages) {
      const job = new HeldJob(message, source, now);
      this.#held.add(job);
      this.#warnOfOtherApp(source, message);
      if (message.crashed && !this.#suspect && !this.#isStopping && this.#mustRunAlone(job)) {
        this.#suspect = { job, isParked: true };
        this.#keeper?.cancel();
      } else this.waiting.push(job);
    }
    if (this.#isStopping || this.#suspect) this.#release((job) => this.#isStopping || !job.isIsolated);
    if (this.#isStopping || (this.#suspect && messages.length === 0)) return; // a cancelled poll has no news
    this.#notice(`Queue ${source.name} is paused`, paused, `Queue ${source.name} is no longer paused`);
    this.#notice(`Queue ${source.name}`, warning);
  }

  #advanceSuspect(): void {
    const suspect = this.#suspect;
    if (suspect && !this.#held.has(suspect.job)) this.#suspect = undefined;
    if (
      !suspect?.isParked ||
      this.#polls > 0 ||
      (this.#held.size > 1 && performance.now() < suspect.job.received + PARKED_MS)
    )
      return;
    suspect.isParked = false;
    if (suspect.job.isLost) return this.#settle(suspect.job, RELEASE);
    this.#notice("Some jobs run alone", "their last worker has died");
    this.#ranAlone++;
    this.waiting.push(suspect.job);
    this.runner.dispatch();
  }

  #settle(job: HeldJob, outcome: Outcome, isAlone = false, isFirst = false): void {
    const { route, fields, result, followUps, log } = outcome;
    const key = `${job.source.path} ${route} ${followUps ? "follow" : result ? "result" : ""} ${isAlone ? job.id : ""} ${fields}`;
    const jobs = this.#outcomes.get(key);
    if (jobs && isFirst) jobs.unshift(job);
    else if (jobs) jobs.push(job);
    else this.#outcomes.set(key, [job]);
    this.#hasOutcomes.notify();
    if (log && job.outcome !== outcome) this.options.log(`Job ${job} ${log}`);
    job.outcome = outcome;
  }

  async #post(keeper: Keeper, jobs: HeldJob[]): Promise<void> {
    const [
      {
        source,
        outcome: { route, fields = "", followUps, isDeclined },
      },
    ] = jobs;
    const headers: Record<string, string> = isDeclined ? { "Drmq-Decline": "1" } : {};
    if (route === "nack" && source.taskAttempts) headers["Drmq-No-Breaker"] = "1"; // one task's failures must not pause the others
    const list = (name: string, field: "result" | "followUps") =>
      `,"${name}":[${jobs.map((job) => job.outcome[field] ?? "null").join()}]`;
    const lists =
      (jobs.some((job) => job.outcome.result) ? list("results", "result") : "") +
      (followUps ? list("follow_ups", "followUps") : "");
    const end = endOf(jobs[0].outcome);
    const runs = end ? runsField(jobs) : "";
    const post = (more: string) =>
      keeper.settle(
        source.path,
        route,
        jobs.map((job) => job.message.lease),
        fields + lists + more,
        headers,
      );
    const stale = new Set(
      await post(runs).catch(async (error: unknown) => {
        if (!runs || !(error instanceof GatewayError && error.status === 413)) throw error;
        const leases = await post("");
        if (!this.#hasLostRuns)
          this.options.log(`The history lacks the tasks and times of some jobs: ${error.message}`);
        this.#hasLostRuns = true;
        return leases;
      }),
    );
    const late = jobs.filter((job) => stale.has(job.message.lease));
    if (end) this.ends[end] += jobs.length - late.length;
    for (const job of end && this.logsJobs ? jobs : [])
      if (!stale.has(job.message.lease)) this.options.log(`Job ${job} ${end} after ${(job.ms / 1000).toFixed(3)} s`);
    if (late.length > 0 && route !== "release")
      this.options.log(`The leases of these jobs ended too early: ${late.join(", ")}`);
  }

  async #report(keeper: Keeper): Promise<void> {
    for (const further: Promise<void>[] = []; ;) {
      await this.#hasOutcomes.until(() => this.#outcomes.size > 0 || (!this.#isReceiving && this.#held.size === 0));
      if (this.#outcomes.size === 0) return;
      const [[key, rest]] = this.#outcomes;
      const jobs = takeBatch(
        rest,
        RESULT_BYTES_MAX,
        ({ outcome }) => (outcome.result ?? "") + (outcome.followUps ?? ""),
      );
      this.#outcomes.delete(key);
      if (rest.length > 0) this.#outcomes.set(key, rest);
      const report = this.#deliver(keeper, jobs);
      const mayOverlap = jobs.length === LEASES_MAX && !jobs[0].outcome.followUps; // those must stay in order
      await (mayOverlap && this.#isDistant() && this.#reportFailures === 0
        ? this.#startBeside(further, report)
        : report);
    }
  }

  async #deliver(keeper: Keeper, jobs: HeldJob[]): Promise<void> {
    const { log, lease } = this.options;
    const [
      {
        source,
        outcome: { route, result, followUps },
      },
    ] = jobs;
    try {
      await this.#post(keeper, jobs);
      [this.#reportFailures, this.#giveUp] = [0, Infinity];
    } catch (error) {
      if (this.#isStopping) this.#giveUp = Math.min(this.#giveUp, performance.now() + Math.min(30_000, lease));
      if (isRetriable(error) && performance.now() < this.#giveUp) {
        this.#warn(`Cannot ${route} jobs, and will try again: ${error}`);
        await backoff(this.#reportFailures++);
        // These go before the jobs that have ended meanwhile, so that follow-ups keep their order.
        for (const job of jobs.reverse()) this.#settle(job, job.outcome, false, true);
        return;
      }
      if ((result || followUps) && !isRetriable(error)) {
        // Nothing was stored, and the fault may lie with only one of the jobs.
        if (jobs.length > 1) for (const job of jobs) this.#settle(job, job.outcome, true);
        else
          this.#settle(
            jobs[0],
            failure(jobs[0].policy ?? {}, jobs[0].message, `Cannot store the result or the further jobs: ${error}`),
          );
        return;
      }
      log(`Cannot ${route} ${jobs.length} jobs, so they will run again: ${error}`);
      keeper.drop(
        source.path,
        jobs.map((job) => job.message.lease),
      );
      this.abort(error);
    }
    for (const job of jobs) this.#held.delete(job);
    this.#advanceSuspect();
    this.hasRoom.notify();
    this.#hasOutcomes.notify();
  }
}
