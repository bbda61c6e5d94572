// SPDX-License-Identifier: Apache-2.0
// Reports the outcomes of a worker's jobs to the gateway, with one request for many jobs.
import { GatewayError, isRetriable } from "../base/errors.js";
import { backoff } from "../base/gateway.js";
import { encode, takeBatch } from "../base/values.js";
import { type Outcome, RESULT_BYTES_MAX, failure } from "../jobs/job.js";
import { type Keeper, LEASES_MAX } from "./leases.js";
import { endOf, runsField } from "./runs.js";
import { Condition, startBeside } from "./waiting.js";
import type { HeldJob } from "./worker.js";

// How long a stopping worker repeats a report, unless its leases are shorter.
const PERSIST_MS = 30_000;

/** The parts of a worker that its reporter uses. */
interface Owner {
  readonly options: { lease: number; log: (text: string) => void };
  readonly ends: Record<"succeeded" | "failed" | "snoozed", number>;
  readonly logsJobs: boolean;
  readonly isStopping: boolean;
  readonly isDistant: boolean;
  /** No further outcome can come. */
  readonly isFinished: boolean;
  readonly abort: (error: unknown) => void;
  warn(text: string): void;
  /** The outcomes of these jobs are stored, or have been given up. */
  forget(jobs: HeldJob[]): void;
}

/** Where a job goes among the unreported ones: at the end, at the front, by itself, or among those with its reason. */
type Place = "last" | "first" | "alone" | "by reason";

/** Returns the members of a request that have an item for each job, as JSON with a leading comma. */
function listsOf(jobs: HeldJob[]): string {
  const list = (field: "result" | "followUps") => `[${jobs.map((job) => job.outcome[field] ?? "null").join()}]`;
  let text = "";
  if (jobs.some((job) => job.outcome.result)) text += `,"results":${list("result")}`;
  if (jobs[0].outcome.followUps) text += `,"follow_ups":${list("followUps")}`;
  const reasons = jobs.map((job) => job.outcome.reason);
  if (reasons.some((reason) => reason !== reasons[0])) text += `,"reasons":${encode(reasons)}`;
  else if (reasons[0] !== undefined) text += `,"reason":${encode(reasons[0])}`;
  return text;
}

const leasesOf = (jobs: HeldJob[]) => jobs.map((job) => job.message.lease);

export class Reporter {
  readonly hasWork = new Condition();
  /** The unreported jobs, by the request that they can share. */
  readonly #requests = new Map<string, HeldJob[]>();
  #failures = 0;
  #giveUpAt = Infinity;
  #hasLostRuns = false;

  constructor(readonly owner: Owner) {}

  add(job: HeldJob, outcome: Outcome, place: Place = "last"): void {
    const { route, fields, result, followUps, reason, log } = outcome;
    const content = followUps ? "follow" : result ? "result" : "";
    const own = place === "alone" ? job.id : place === "by reason" ? encode(reason) : "";
    const key = `${job.source.path} ${route} ${content} ${own} ${outcome.isExhausted} ${fields}`;
    const jobs = this.#requests.get(key);
    if (!jobs) this.#requests.set(key, [job]);
    else if (place === "first") jobs.unshift(job);
    else jobs.push(job);
    this.hasWork.notify();
    if (log && job.outcome !== outcome) this.owner.options.log(`Job ${job} ${log}`);
    job.outcome = outcome;
  }

  async run(keeper: Keeper): Promise<void> {
    const further: Promise<void>[] = [];
    for (;;) {
      await this.hasWork.until(() => this.#requests.size > 0 || this.owner.isFinished);
      if (this.#requests.size === 0) return;
      const jobs = this.#takeRequest();
      const report = this.#deliver(keeper, jobs);
      await (this.#mayOverlap(jobs) ? startBeside(further, report.catch(this.owner.abort)) : report);
    }
  }

  /** Takes the jobs of the next request. Those that do not fit into it are queued again after the other requests. */
  #takeRequest(): HeldJob[] {
    const [[key, rest]] = this.#requests;
    const jobs = takeBatch(
      rest,
      RESULT_BYTES_MAX,
      ({ outcome }) => outcome.reason ?? (outcome.result ?? "") + (outcome.followUps ?? ""),
    );
    this.#requests.delete(key);
    if (rest.length > 0) this.#requests.set(key, rest);
    return jobs;
  }

  #mayOverlap(jobs: HeldJob[]): boolean {
    if (jobs[0].outcome.followUps) return false; // follow-up jobs must stay in order
    return jobs.length === LEASES_MAX && this.owner.isDistant && this.#failures === 0;
  }

  async #deliver(keeper: Keeper, jobs: HeldJob[]): Promise<void> {
    const { log, lease } = this.owner.options;
    const { source, outcome } = jobs[0];
    try {
      await this.#post(keeper, jobs);
      this.#failures = 0;
      this.#giveUpAt = Infinity;
    } catch (error) {
      if (this.owner.isStopping) {
        this.#giveUpAt = Math.min(this.#giveUpAt, performance.now() + Math.min(PERSIST_MS, lease));
      }
      if (isRetriable(error) && performance.now() < this.#giveUpAt) return this.#tryAgain(jobs, error);
      if (!isRetriable(error) && (outcome.result || outcome.followUps)) return this.#findRejected(jobs, error);
      if (!isRetriable(error) && jobs.some((job) => job.outcome.reason !== outcome.reason)) {
        // The jobs are reported again with one request for each reason, because a gateway of DRMQ 0.10.0 accepts only
        // one reason in a request, and any gateway may reject a large request.
        for (const job of jobs) this.add(job, job.outcome, "by reason");
        return;
      }
      log(`Cannot ${outcome.route} ${jobs.length} jobs, so they will run again: ${error}`);
      keeper.drop(source.path, leasesOf(jobs));
      this.owner.abort(error);
    }
    this.owner.forget(jobs);
    this.hasWork.notify();
  }

  async #tryAgain(jobs: HeldJob[], error: unknown): Promise<void> {
    this.owner.warn(`Cannot ${jobs[0].outcome.route} jobs, and will try again: ${error}`);
    await backoff(this.#failures++);
    // These go before the jobs that have ended meanwhile, so that follow-ups keep their order.
    for (const job of jobs.reverse()) this.add(job, job.outcome, "first");
  }

  /**
   * Handles a rejected report, which has stored nothing. Several jobs are reported again one by one, because the fault
   * may lie with only one of them. A single job fails.
   */
  #findRejected(jobs: HeldJob[], error: unknown): void {
    if (jobs.length > 1) {
      for (const job of jobs) this.add(job, job.outcome, "alone");
      return;
    }
    const [job] = jobs;
    this.add(job, failure(job.policy ?? {}, job.message, `Cannot store the result or the further jobs: ${error}`));
  }

  async #post(keeper: Keeper, jobs: HeldJob[]): Promise<void> {
    const { log } = this.owner.options;
    const { source, outcome } = jobs[0];
    const headers: Record<string, string> = {};
    if (outcome.isDeclined) headers["Drmq-Decline"] = "1";
    if (outcome.isExhausted) headers["Drmq-Last-Attempt"] = "1";
    // The failure does not count towards pausing the queue, because that would stop the queue's other tasks too.
    if (outcome.route === "nack" && source.taskAttempts) headers["Drmq-No-Breaker"] = "1";
    const fields = (outcome.fields ?? "") + listsOf(jobs);
    const post = (more: string) => keeper.settle(source.path, outcome.route, leasesOf(jobs), fields + more, headers);
    const runs = endOf(outcome) ? runsField(jobs) : "";
    let stale: string[];
    try {
      stale = await post(runs);
    } catch (error) {
      if (!runs || !(error instanceof GatewayError && error.status === 413)) throw error;
      stale = await post("");
      if (!this.#hasLostRuns) log(`The history lacks the tasks and times of some jobs: ${error.message}`);
      this.#hasLostRuns = true;
    }
    this.#count(jobs, outcome, new Set(stale));
  }

  /** `stale` has the leases that had ended before the report. */
  #count(jobs: HeldJob[], outcome: Outcome, stale: Set<string>): void {
    const { ends, logsJobs, options } = this.owner;
    const end = endOf(outcome);
    const isLate = (job: HeldJob) => stale.has(job.message.lease);
    const late = jobs.filter(isLate);
    if (end) ends[end] += jobs.length - late.length;
    if (end && logsJobs) {
      for (const job of jobs) if (!isLate(job)) options.log(`Job ${job} ${end} after ${(job.ms / 1000).toFixed(3)} s`);
    }
    if (late.length > 0 && outcome.route !== "release") {
      options.log(`The leases of these jobs ended too early: ${late.join(", ")}`);
    }
  }
}
