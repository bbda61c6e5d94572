// SPDX-License-Identifier: Apache-2.0
// A job whose last worker has died is a suspect. It runs while no other job is held, so that it costs no other job an
// attempt if it ends this worker too.
import type { HeldJob, Runner } from "./worker.js";

// A suspect waits no longer for the running jobs, which might be waiting for its result.
export const PARKED_MS = 60_000;
// Most suspects of a dead worker were only prefetched, and they arrive after those that it was running. So only the
// first ALONE_JOBS run alone, or twice the runner's capacity if that is more. Later suspects run normally while they
// have attempts to spare.
const ALONE_JOBS = 16;
// A job that arrives from a dead worker in a later attempt always runs alone.
const SPARE_ATTEMPTS = 3;

/** What a worker is doing about a suspect. It receives jobs only in the first state. */
export type Isolation =
  | { state: "none" }
  // The suspect waits until the other jobs and the receives in flight have ended.
  | { state: "parked"; job: HeldJob }
  // The runner has the suspect, or its outcome is being reported.
  | { state: "alone"; job: HeldJob };

/** Decides which suspects run alone. */
export class Suspects {
  #ranAlone = 0;
  #lastCrash = -Infinity;

  mustRunAlone(job: HeldJob, runner: Runner): boolean {
    const { attempt = 0 } = job.message;
    const attempts = runner.attemptsOf?.(job);
    if (job.received > this.#lastCrash + PARKED_MS) this.#ranAlone = 0;
    this.#lastCrash = job.received;
    // A job rarely ends more than its own child, so it is isolated only before its attempts run out.
    if (attempts) return attempt >= Math.min(attempts, SPARE_ATTEMPTS + 1) && attempt <= attempts;
    if (this.#ranAlone < Math.max(ALONE_JOBS, 2 * runner.capacity)) return true;
    return attempt >= Math.min(job.source.attempts ?? 3, SPARE_ATTEMPTS + 1);
  }

  countRun(): void {
    this.#ranAlone++;
  }
}
