// SPDX-License-Identifier: Apache-2.0
// What the loops of a worker wait for: a change of its state, or room for another request.
import { setImmediate as nextTurn } from "node:timers/promises";

// The most receives or reports in flight, if one cannot carry the jobs of a round trip.
const REQUESTS_MAX = 8;

export class Condition {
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

/** Adds a request to those in flight, and waits until there is room for another. */
export async function startBeside(requests: Promise<void>[], request: Promise<void>): Promise<void> {
  requests.push(request);
  if (requests.length === REQUESTS_MAX) await requests.shift();
}
