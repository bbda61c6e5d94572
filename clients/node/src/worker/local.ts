// SPDX-License-Identifier: Apache-2.0
// Runs a worker's jobs in this process.
import { setImmediate as nextTurn } from "node:timers/promises";
import { CANCELLED, type Outcome, type Performer, RELEASE, RunningJob, failure } from "../jobs/job.js";
import type { Policy } from "../jobs/policy.js";
import { AHEAD_MS, type HeldJob, type Runner, type Source, Worker, type WorkerOptions } from "./worker.js";

// An event loop that is blocked for the time limit, or else for this long, is taken to hang, and its leases run out.
const BLOCKED_MS = 300_000;

class LocalRunner implements Runner {
  readonly #running = new Map<HeldJob, RunningJob>();
  worker!: Worker;
  #turnEnd = 0;
  #lanes = 0;

  constructor(
    readonly performer: Performer,
    readonly capacity: number,
    readonly queues: string[],
  ) {}

  dispatch(): void {
    this.#turnEnd = performance.now() + AHEAD_MS;
    for (let n = Math.min(this.capacity - this.#lanes, this.worker.waiting.length); n > 0; n--) {
      this.#runJobs().catch(this.worker.abort);
    }
  }

  sweep(now: number): void {
    for (const [held, job] of this.#running) {
      if (held.isCancelled && !job.isStopped) job.stop("was cancelled");
      const { timeout = Infinity } = job.policy;
      const text = `exceeded its time limit of ${timeout} ms`;
      if (now > held.begin + timeout) this.#abandon(held, text, failure(job.policy, held.message, `The job ${text}`));
    }
  }

  interrupt(): void {
    for (const held of this.#running.keys()) this.#abandon(held, "was interrupted, because its worker stops", RELEASE);
  }

  /** A handler cannot be ended, so it gets a signal, and its outcome is ignored. */
  #abandon(held: HeldJob, reason: string, outcome: Outcome): void {
    this.#running.get(held)?.abort(reason);
    this.#running.delete(held);
    this.#lanes--;
    this.worker.finish(held, outcome, performance.now() - held.begin);
    this.dispatch();
  }

  async #runJobs(): Promise<void> {
    this.#lanes++;
    for (;;) {
      // Handlers that never wait would otherwise keep timers, signals and acknowledgements from being handled.
      while (performance.now() > this.#turnEnd && this.worker.waiting.length > 0) {
        const turnEnd = this.#turnEnd;
        await nextTurn();
        if (turnEnd === this.#turnEnd) this.#turnEnd = performance.now() + AHEAD_MS;
      }
      const held = this.worker.take();
      if (!held) break;
      if (held.message.confirm && !(await this.worker.confirmStart(held))) {
        this.worker.finish(held, RELEASE);
        continue;
      }
      const job = new RunningJob(held.message, held.source.name, this.performer.client, (text) =>
        this.worker.progress(held, text),
      );
      job.workerQueues = this.queues;
      held.begin = performance.now();
      held.onLost = () => job.abort("has lost its lease");
      this.#running.set(held, job);
      const outcome = await this.performer.perform(job);
      if (!this.#running.delete(held)) return;
      held.policy = job.policy;
      const stopped = held.isCancelled ? CANCELLED : RELEASE;
      this.worker.finish(held, job.isStopped ? stopped : outcome, performance.now() - held.begin);
    }
    this.#lanes--;
  }
}

const ignore = () => {};

export function workHere(
  performer: Performer,
  sources: Source[],
  policies: Policy[],
  options: WorkerOptions,
  onRecovery?: () => void,
): Promise<void> {
  if (!options.log) process.stderr.off("error", ignore).on("error", ignore); // the reader of the log may go away
  const blocked = Math.max(...policies.map(({ timeout = BLOCKED_MS }) => timeout));
  const worker = new Worker(
    performer.client.connection.address,
    sources,
    new LocalRunner(
      performer,
      options.concurrency ?? 1,
      sources.map(({ name }) => name),
    ),
    options,
    blocked,
  );
  return Object.assign(worker, { onRecovery }).run();
}
