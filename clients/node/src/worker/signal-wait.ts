// SPDX-License-Identifier: Apache-2.0
// A signal to all processes of a service can reach a job's programs before it reaches the worker. A failure that looks
// like the effect of one therefore waits for the worker's own signal, which would excuse it.
import type { Outcome } from "../jobs/job.js";
import type { HeldJob } from "./worker.js";

const WAIT_MS = 500;
// To keep frequent failures fast, the next wait begins only after this pause.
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
