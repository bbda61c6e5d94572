// SPDX-License-Identifier: Apache-2.0
// Lets the queues of a worker take turns. If a queue's jobs were released because they waited too long behind other
// jobs, its next receive gets a head start. Otherwise a queue with a backlog of long jobs would starve the others.
import type { Source } from "./worker.js";

export class Turns {
  /** The queues that are owed a turn, the longest waiting first. */
  readonly #line = new Set<Source>();

  constructor(readonly headStartMs: number) {}

  owe(source: Source): void {
    this.#line.add(source);
  }

  /** How long a queue must wait before it receives. */
  delayOf(source: Source): number {
    const place = [...this.#line, source].indexOf(source);
    return place * this.headStartMs;
  }

  /** The queue keeps its place until its receive has had a head start. */
  take(source: Source): void {
    if (this.#line.has(source)) setTimeout(() => this.#line.delete(source), this.headStartMs);
  }
}
