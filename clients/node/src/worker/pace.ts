// SPDX-License-Identifier: Apache-2.0

/**
 * Measures how fast a worker finishes jobs while it holds any. Its concurrency and their duration do not show that,
 * because jobs that compute run one at a time.
 */
export class Pace {
  #jobs = 0;
  #busyMs = 0;
  #lastEnd = 0;

  /** Records the end of a job, and returns how many jobs end in `windowMs` at the recent pace. */
  record(received: number, now: number, windowMs: number): number {
    this.#jobs++;
    this.#busyMs += now - Math.max(received, this.#lastEnd);
    this.#lastEnd = now;
    const jobs = (this.#jobs * windowMs) / this.#busyMs;
    if (this.#busyMs > windowMs) {
      this.#jobs = jobs;
      this.#busyMs = windowMs;
    }
    return jobs;
  }
}
