// SPDX-License-Identifier: Apache-2.0
// Waits for many jobs of a queue with few requests. A request returns when one of its jobs has ended, and is then
// repeated for the others. Further jobs get a request of their own, or join one that is repeated.
import timers from "node:timers";
import { GatewayError } from "../base/errors.js";
import { type Address, Gateway, POLL_MS, RESPONSE_MS } from "../base/gateway.js";
import { encode } from "../base/values.js";

const POLLS_MAX = 16; // for one queue
// A small request is cheaper to repeat, so jobs are spread over the free requests, within these bounds.
const SHARE_MIN = 100;
const JOBS_MAX = 1000;
// If all requests stay busy for this long, the smallest is ended early, so that it can be repeated with the jobs that
// are in no request yet.
const PATIENCE_MS = 10;
const RECHECK_MS = 60_000; // if a gateway lacks the route for several results, it is tried again after this time
const TIMER_MS_MAX = 2 ** 31 - 1;
const { setImmediate } = timers; // a test may replace the timers later

type Ended = { job: string; state?: string };
/** `place` is the set that contains the waiter: #next, #queued, or the waiters of a request. */
type Waiter = { position: string; place: Set<Waiter>; end(reply?: Ended): void };

export class ResultWaits {
  /** The waiters whose last request reported another job's end. They go first, because jobs mostly end in order. */
  readonly #next = new Set<Waiter>();
  readonly #queued = new Set<Waiter>();
  readonly #polls = new Map<Set<Waiter>, AbortController>();
  readonly #gateway: Gateway; // with connections of its own, so that waits cannot delay sends
  #isDispatchDue = false;
  #patience?: NodeJS.Timeout;
  #lacksRouteUntil = 0;

  constructor(
    address: Address,
    readonly path: string,
  ) {
    this.#gateway = new Gateway(address, POLLS_MAX);
  }

  /**
   * Waits for the job to end, and returns the gateway's report on it. It returns undefined after `ms`, after an abort
   * and after any error. The caller then sends a request for its job alone, so that any error that it throws concerns
   * that job.
   */
  until(position: string, ms: number, signal?: AbortSignal): Promise<object | undefined> {
    const { promise, resolve } = Promise.withResolvers<object | undefined>();
    if (signal?.aborted || performance.now() < this.#lacksRouteUntil) return Promise.resolve(undefined);
    const leave = () => {
      waiter.end();
      // A request without waiters is aborted, because it would keep the process alive.
      if (waiter.place.size === 0) this.#polls.get(waiter.place)?.abort();
    };
    const timer = ms < Infinity ? setTimeout(leave, Math.min(ms, TIMER_MS_MAX)) : undefined;
    const waiter: Waiter = {
      position,
      place: this.#queued,
      end(reply) {
        waiter.place.delete(waiter);
        clearTimeout(timer);
        signal?.removeEventListener("abort", leave);
        resolve(reply?.state ? reply : undefined);
      },
    };
    signal?.addEventListener("abort", leave);
    this.#queued.add(waiter);
    this.#dispatchSoon();
    return promise;
  }

  get #unserved(): number {
    return this.#next.size + this.#queued.size;
  }

  #dispatchSoon(): void {
    if (this.#isDispatchDue) return;
    this.#isDispatchDue = true;
    setImmediate(() => this.#dispatch());
  }

  #dispatch(): void {
    this.#isDispatchDue = false;
    while (this.#unserved > 0 && this.#polls.size < POLLS_MAX) {
      const share = Math.max(SHARE_MIN, Math.ceil(this.#unserved / (POLLS_MAX - this.#polls.size)));
      void this.#poll(this.#take(Math.min(share, JOBS_MAX)));
    }
    if (this.#unserved > 0 && !this.#patience) this.#patience = setTimeout(() => this.#makeRoom(), PATIENCE_MS);
  }

  #take(count: number): Set<Waiter> {
    const waiters = new Set<Waiter>();
    for (const source of [this.#next, this.#queued]) {
      for (const waiter of source) {
        if (waiters.size === count) break;
        move(waiter, waiters);
      }
    }
    return waiters;
  }

  #makeRoom(): void {
    this.#patience = undefined;
    const [smallest] = [...this.#polls.keys()].sort((a, b) => a.size - b.size);
    if (this.#unserved > 0 && smallest && smallest.size < JOBS_MAX) this.#polls.get(smallest)?.abort();
  }

  async #poll(waiters: Set<Waiter>): Promise<void> {
    const controller = new AbortController();
    const { signal } = controller;
    const body = encode({ jobs: Array.from(waiters, ({ position }) => position), wait_ms: POLL_MS });
    const call = { method: "POST", path: this.path, body, timeout: POLL_MS + RESPONSE_MS, signal };
    let ended: Map<string, Ended> | undefined;
    this.#polls.set(waiters, controller);
    try {
      const { results } = await this.#gateway.once<{ results: Ended[] }>(call);
      ended = new Map(results.map((reply) => [reply.job, reply]));
    } catch (error) {
      if (error instanceof GatewayError && error.status === 501) this.#lacksRouteUntil = performance.now() + RECHECK_MS;
    }
    this.#polls.delete(waiters);
    for (const waiter of waiters) {
      const reply = ended?.get(waiter.position);
      if (reply || (!ended && !signal.aborted)) waiter.end(reply);
      else move(waiter, ended?.size ? this.#next : this.#queued);
    }
    this.#dispatchSoon();
  }
}

function move(waiter: Waiter, place: Set<Waiter>): void {
  waiter.place.delete(waiter);
  waiter.place = place.add(waiter);
}
