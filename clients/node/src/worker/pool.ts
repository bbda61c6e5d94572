// SPDX-License-Identifier: Apache-2.0
// Runs a worker's jobs in child processes, and decides which job is to blame when one of them dies.
//
// A child gets short jobs in batches. It reports the start and the end of each with a blocking write, so the parent
// knows exactly which jobs a dead child was running, and loses none of its outcomes.
//
// A job that passes its limit while the event loop is blocked may only have waited for another job. Once the loop runs
// again, it gets one short extension.
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { DrmqError } from "../base/errors.js";
import { backoff } from "../base/gateway.js";
import { CANCELLED, type Outcome, RELEASE, failure } from "../jobs/job.js";
import { DEFAULT_POLICY, type Policy } from "../jobs/policy.js";
import { isStop } from "../jobs/programs.js";
import { hasPrograms, killFamily } from "./family.js";
import { type ChildOptions, type Manifest, type Order, type Report, clock, readLines } from "./pipe.js";
import { taskOf } from "./runs.js";
import { AHEAD_MS, type HeldJob, type Runner, type Worker } from "./worker.js";

// A child must not start a job later than this after it was sent. The parent can therefore take jobs back from behind
// a slow one, even if the child's event loop is blocked.
const START_MS = 250;
// An idle child has longer, so that jobs also start on an overloaded machine.
const IDLE_START_MS = 10_000;
const BATCH_MAX = 200;
const LOAD_MS = 300_000;
const EXIT_MS = 5000;
// For a job that is asked to stop.
const GRACE_MS = 5000;
// If a child takes longer than this to read an order to stop, its event loop counts as having been blocked.
const HELD_UP_MS = 250;
// How long a child that runs no job may leave its orders unread.
const STUCK_MS = 60_000;
// How often a job is run again without losing an attempt, because another job seems to have ended its process.
const EXCUSES_MAX = 3;

type PoolOptions = ChildOptions & { processes: number; maxJobs: number; log: (message: string) => void };

class Child {
  readonly process: ChildProcess;
  readonly orders: Duplex;
  readonly queued = new Map<number, { job: HeldJob; startBy: number }>(); // by ticket
  readonly running = new Map<number, HeldJob>();
  /** A retiring child gets no further jobs. A child can be killed in any phase. */
  phase: "loading" | "serving" | "retiring" = "loading";
  started = 0;
  isKilled = false;
  /** A job has stopped on request or at its soft timeout, but the programs that it started may not have. */
  hasLeftovers = false;
  stuckSince = Infinity;
  killAt = performance.now() + LOAD_MS;
  /** Why it has ended, and the ticket of the job that caused that, as far as they are known. */
  end?: { reason: string; ticket: number | null };

  constructor({ file, concurrency, maxMemory, queues }: ChildOptions) {
    const args = [
      ...process.execArgv,
      join(__dirname, "../child.js"),
      JSON.stringify({ file, concurrency, maxMemory, queues }),
      String(process.pid),
    ];
    this.process = spawn(process.execPath, args, {
      stdio: ["ignore", "inherit", "inherit", "pipe", "pipe"],
      detached: true,
    });
    this.process.on("error", (error) => (this.end = { reason: `could not start: ${error.message}`, ticket: null }));
    this.process.on("exit", () => this.kill()); // the processes that its handlers have left behind
    this.orders = (this.process.stdio[3] as Duplex).on("error", () => {}).resume();
  }

  get load(): number {
    return this.queued.size + this.running.size;
  }

  get isAvailable(): boolean {
    return this.phase === "serving" && !this.isKilled;
  }

  send(order: Order): void {
    this.orders.write(`${JSON.stringify(order)}\n`);
  }

  kill(): void {
    if (this.process.pid && !this.isKilled) killFamily(this.process.pid);
    this.isKilled = true;
  }
}

export class Pool implements Runner {
  /** Rejects if the application cannot be loaded at the start. */
  readonly loaded: Promise<Manifest>;
  readonly #children = new Set<Child>();
  readonly #closer = new AbortController();
  #load?: { resolve: (manifest: Manifest) => void; reject: (error: Error) => void };
  worker?: Worker;
  #tasks = new Map<string, Policy>(); // of the newest child
  #tickets = 0;
  #isInterrupted = false;

  constructor(readonly options: PoolOptions) {
    this.loaded = new Promise((resolve, reject) => (this.#load = { resolve, reject }));
    for (let i = 0; i < options.processes; i++) this.#spawn(0);
  }

  get capacity(): number {
    return [...this.#children].filter((child) => child.isAvailable).length * this.options.concurrency;
  }

  get running(): number {
    return [...this.#children].reduce((sum, child) => sum + child.running.size, 0);
  }

  dispatch(): void {
    const { concurrency, maxJobs } = this.options;
    const worker = this.worker;
    if (!worker?.waiting.length) return;
    const children = [...this.#children].filter((child) => child.isAvailable).sort((a, b) => a.load - b.load);
    const now = clock();
    const orders = children.map((): Extract<Order, { jobs: unknown }> => ({ jobs: [] }));
    const extra = Math.floor(
      Math.min(BATCH_MAX, worker.ahead / children.length, (concurrency * AHEAD_MS) / worker.jobMs),
    );
    const limits = children.map((child) => {
      const [first] = child.running.values();
      if (first?.isIsolated || child.queued.values().next().value?.job.isIsolated) return 0;
      const isConfirming = [...child.queued.values()].some(({ startBy }) => startBy === Infinity);
      const wantsMore =
        !isConfirming && child.queued.size <= extra / 2 && !(first && performance.now() > first.begin + AHEAD_MS);
      return Math.min(concurrency + (wantsMore ? extra : 0), maxJobs - child.started + child.running.size);
    });
    // The jobs are dealt out in rounds, so that none waits in one child while another child is idle.
    for (let round = 0; round < concurrency + extra && worker.waiting.length > 0; round++) {
      for (const [i, child] of children.entries()) {
        const job = worker.waiting.at(0);
        if (!job || child.load > round || child.load >= limits[i] || (job.isIsolated && child.load > 0)) continue;
        if (job.message.confirm && child.load >= concurrency) continue; // it must start as soon as that is confirmed
        const ticket = ++this.#tickets;
        const startBy = now + (child.load === 0 ? IDLE_START_MS : START_MS);
        worker.take();
        if (job.isIsolated) limits[i] = 0;
        job.onLost = () => child.send({ lost: ticket });
        if (job.message.confirm) {
          limits[i] = Math.min(limits[i], concurrency);
          this.#confirm(worker, child, ticket, job).catch(worker.abort);
          continue;
        }
        child.queued.set(ticket, { job, startBy });
        orders[i].jobs.push([ticket, job.source.name, job.message, startBy]);
      }
    }
    for (const [i, child] of children.entries()) if (orders[i].jobs.length > 0) child.send(orders[i]);
  }

  /** Keeps a place in the child while the start is confirmed. */
  async #confirm(worker: Worker, child: Child, ticket: number, job: HeldJob): Promise<void> {
    const entry = { job, startBy: Infinity };
    child.queued.set(ticket, entry);
    const mayRun = await worker.confirmStart(job);
    if (!child.queued.has(ticket)) return; // the child has ended, and the job was put back
    entry.startBy = clock() + IDLE_START_MS;
    if (mayRun) return child.send({ jobs: [[ticket, job.source.name, job.message, entry.startBy]] });
    child.queued.delete(ticket);
    worker.finish(job, RELEASE);
    if (child.phase === "retiring" && child.load === 0) this.#retire(child);
    this.dispatch();
  }

  sweep(now: number): void {
    for (const child of this.#children) {
      if (now > child.killAt) {
        child.end ??= {
          reason: `took too long to ${child.phase === "loading" ? "load the application" : "exit"}`,
          ticket: null,
        };
        child.kill();
      }
      if (now > child.stuckSince + STUCK_MS) {
        child.end ??= { reason: "was blocked outside of a job", ticket: null };
        child.kill();
      }
      for (const [ticket, job] of child.running) {
        const { timeout = Infinity } = this.#policy(job);
        if (!job.stop && (job.isCancelled || now > (job.extendedUntil ?? job.begin + timeout))) {
          const reason = job.isCancelled ? "was cancelled" : `exceeded its time limit of ${timeout} ms`;
          job.stop = { reason, killAt: job.isCancelled || this.options.concurrency > 1 ? now + GRACE_MS : now };
          const mayExtend = !job.isCancelled && job.extendedUntil === undefined && child.running.size > 1;
          child.send({ stop: ticket, reason, readBy: mayExtend ? clock() + HELD_UP_MS : undefined });
        }
        if (!job.stop || now < job.stop.killAt || child.isKilled) continue;
        child.end = { reason: `was killed, because job ${job.id} ${job.stop.reason}`, ticket };
        child.kill();
      }
      if (child.queued.size > 0) void this.#takeBack(child);
    }
  }

  interrupt(): void {
    this.#isInterrupted = true;
    for (const child of this.#children) child.kill();
  }

  attemptsOf(job: HeldJob): number {
    return this.#policy(job).attempts ?? Infinity;
  }

  #policy(job: HeldJob): Policy {
    return (job.policy ??= this.#tasks.get(taskOf(job) ?? "") ?? DEFAULT_POLICY);
  }

  /** Ends the children, which have no jobs any more. */
  async close(): Promise<void> {
    this.#closer.abort();
    const timer = setTimeout(() => this.interrupt(), EXIT_MS);
    await Promise.all(
      [...this.#children].map((child) => {
        if (child.phase === "loading") child.kill();
        else this.#retire(child);
        return new Promise((resolve) => child.process.on("close", resolve));
      }),
    );
    clearTimeout(timer);
  }

  #spawn(failures: number): void {
    if (this.#closer.signal.aborted || this.#isInterrupted) return;
    const child = new Child(this.options);
    this.#children.add(child);
    readLines<Report>(child.process.stdio[4] as Duplex, (reports) => {
      child.stuckSince = Infinity;
      for (const report of reports) this.#handle(child, report);
      if (child.started >= this.options.maxJobs) child.phase = "retiring";
      if (child.phase === "retiring" && child.load === 0) this.#retire(child);
      this.dispatch();
    });
    child.process.on("close", (status, signal) => {
      this.#children.delete(child);
      this.#bury(child, signal ? `was killed by ${signal}` : `exited with status ${status}`);
      if (child.started > 0 || child.phase === "retiring") this.#spawn(0);
      else void backoff(failures + 3, this.#closer.signal).then(() => this.#spawn(failures + 1));
    });
  }

  #retire(child: Child): void {
    child.phase = "retiring";
    child.killAt = Math.min(child.killAt, performance.now() + EXIT_MS);
    if (child.hasLeftovers) child.kill();
    else if (!child.orders.writableEnded) child.send({ exit: true });
    child.orders.end();
  }

  #handle(child: Child, report: Report): void {
    switch (report[0]) {
      case "ready":
        child.phase = "serving";
        this.#tasks = new Map(report[1].tasks);
        child.killAt = Infinity;
        this.#load?.resolve(report[1]);
        this.#load = undefined;
        return this.worker?.hasRoom.notify();
      case "start": {
        const { job } = child.queued.get(report[1]) ?? {};
        if (!job) return;
        child.queued.delete(report[1]);
        child.running.set(report[1], job);
        child.started++;
        job.begin = performance.now();
        return;
      }
      case "progress": {
        const job = child.running.get(report[1]);
        return job && this.worker?.progress(job, report[2]);
      }
      case "stopping": {
        const stop = child.running.get(report[1])?.stop;
        if (stop) stop.isHeard = true;
        return;
      }
      case "held up": {
        const job = child.running.get(report[1]);
        if (!job || child.isKilled) return;
        job.stop = undefined;
        job.extendedUntil = performance.now() + Math.min(this.#policy(job).timeout ?? 0, GRACE_MS);
        return;
      }
      case "late":
      case "end": {
        const job = child.running.get(report[1]);
        if (!job) return;
        child.running.delete(report[1]);
        if (report[0] === "end") return this.#finish(child, job, report[2], report[3]);
        child.started--;
        return this.worker?.putBack([job]);
      }
      case "full":
        child.phase = "retiring";
        return this.options.log(
          `Process ${child.process.pid} uses ${Math.round(report[1] / 2 ** 20)}M of memory, and is replaced`,
        );
      case "exit":
        child.end ??= { reason: report[1], ticket: report[2] };
    }
  }

  #finish(child: Child, job: HeldJob, outcome: Outcome, ms: number): void {
    // This sets job.policy, which the reporter needs to fail the job if the gateway rejects its result or follow-ups.
    if (outcome.result || outcome.followUps) this.#policy(job);
    const isStopped = outcome.route === "release"; // on request
    if (isStopped || outcome.isTimedOut) {
      child.hasLeftovers ||= hasPrograms(child.process.pid ?? NaN);
      if (child.hasLeftovers) child.phase = "retiring";
    }
    if (!isStopped) return this.worker?.finish(job, outcome, ms);
    this.worker?.finish(job, failure(this.#policy(job), job.message, `The job ${job.stop?.reason}`), ms);
  }

  async #takeBack(child: Child): Promise<void> {
    // A child reports a start before it checks the time. So once its reports are read, a late job is either running or
    // will never start.
    const now = clock();
    await nextTurn();
    const late = [...child.queued].filter(([, { startBy }]) => startBy < now);
    for (const [ticket] of late) child.queued.delete(ticket);
    if (late.length > 0 && child.running.size === 0) child.stuckSince = Math.min(child.stuckSince, performance.now());
    this.worker?.putBack(late.map(([, { job }]) => job));
    if (child.phase === "retiring" && child.load === 0) this.#retire(child);
    this.dispatch();
  }

  /** Deals with the jobs of a child that has ended. */
  #bury(child: Child, status: string): void {
    const { reason, ticket } = child.end ?? { reason: status, ticket: null };
    const text = `Process ${child.process.pid} ${reason}`;
    const { exitCode, signalCode } = child.process;
    const again: HeldJob[] = [];
    this.#load?.reject(new DrmqError(`Cannot load ${this.options.file}. ${text}`));
    // If the event loop was running, no other job kept this one from stopping.
    const isCauseKnown = child.running.get(ticket ?? 0)?.stop?.isHeard;
    for (const [own, job] of child.running) {
      const isGuilty = isCauseKnown
        ? job.stop?.isHeard
        : child.running.size === 1 && ((ticket ?? own) === own || job.excuses >= EXCUSES_MAX);
      if (this.#isInterrupted || job.isCancelled) this.worker?.finish(job, job.isCancelled ? CANCELLED : RELEASE);
      else if (isGuilty) {
        this.worker?.finish(job, {
          ...failure(this.#policy(job), job.message, text),
          isExcusable: !job.stop && isStop(exitCode, signalCode),
        });
      } else {
        job.isIsolated = !isCauseKnown || job.excuses > 0;
        job.excuses++;
        again.push(job);
      }
    }
    const isExpected =
      this.#load ||
      this.#isInterrupted ||
      this.#closer.signal.aborted ||
      child.hasLeftovers ||
      (child.phase === "retiring" && child.process.exitCode === 0);
    if (again.length > 0) {
      this.options.log(`${text}\nThese jobs keep their attempt, and run again: ${again.join(", ")}`);
    } else if (child.running.size === 0 && !isExpected) this.options.log(text);
    this.worker?.putBack([...again, ...[...child.queued.values()].map(({ job }) => job)]);
    child.queued.clear();
    this.dispatch();
  }
}
