// SPDX-License-Identifier: Apache-2.0
// A stop signal to all processes of a service can reach a job's programs before it reaches the worker. If a failure
// looks like the effect of such a signal, its report is therefore delayed. If the worker gets the signal meanwhile, the
// job is released and keeps its attempt.
import type { Outcome } from "../jobs/job.js";
import type { HeldJob } from "./worker.js";

const WAIT_MS = 500;
// After a wait, failures are reported at once for this long, so that frequent failures do not slow the worker down.
const PAUSE_MS = 5000;

export class SignalWait {
  readonly #failures: [HeldJob, Outcome][] = [];
  #waitEnd = -Infinity;

  /** Returns false if the failure must not wait. */
  hold(job: HeldJob, outcome: Outcome, now: number): boolean {
    const state = this.#stateAt(now);
    if (state === "pausing") return false;
    if (state === "idle") this.#waitEnd = now + WAIT_MS;
    this.#failures.push([job, outcome]);
    return true;
  }

  isWaiting(now: number): boolean {
    return this.#stateAt(now) === "waiting";
  }

  takeAll(): [HeldJob, Outcome][] {
    return this.#failures.splice(0);
  }

  #stateAt(now: number): "waiting" | "pausing" | "idle" {
    if (now < this.#waitEnd) return "waiting";
    return now > this.#waitEnd + PAUSE_MS ? "idle" : "pausing";
  }
}
