// SPDX-License-Identifier: Apache-2.0
// A worker's requests to the gateway. A lease is extended from its receipt until its outcome is stored or it is
// dropped.
import { GatewayError } from "../base/errors.js";
import { type Address, type Call, Gateway, POLL_MS, RESPONSE_MS } from "../base/gateway.js";
import { encode } from "../base/values.js";
import type { Message } from "../jobs/job.js";

export const LEASES_MAX = 1000; // in one request
export const CONNECTING = "Connecting to the gateway";
// The longest time between two extensions, whose responses report cancelled jobs.
const EXTEND_MS = 2000;

/** Leases are not extended while the last call of `beat` is longer ago than `patience`. */
export type KeeperOptions = {
  address: Address;
  lease: number;
  patience: number;
  confirmFrom: number;
  runsTasks: boolean;
};
export type Received = { messages: Message[]; limited?: boolean; paused?: string; warning?: string };
export type KeeperEvent =
  { path: string; lost: string[] } | { path: string; cancelled: string[] } | { warning: string } | { outage?: string };
export type Keeper = Omit<LeaseKeeper, "options" | "notify">;

/** `deadline` is 0 once the lease has been reported as lost. `progress` goes with every extension. */
type Lease = { deadline: number; progress?: string; hasNews?: boolean };

/** `path` is always the route of a group and a topic. */
export class LeaseKeeper {
  readonly #gateway: Gateway;
  readonly #timer: NodeJS.Timeout;
  readonly #leases = new Map<string, Map<string, Lease>>(); // by path and token
  readonly #extending = new Set<string>();
  readonly #polls = new Set<AbortController>();
  #beat = performance.now();
  #outage?: string = CONNECTING;

  constructor(
    readonly options: KeeperOptions,
    readonly notify: (event: KeeperEvent) => void,
  ) {
    this.#gateway = new Gateway(options.address, Infinity);
    this.#timer = setInterval(
      () => {
        for (const [path, leases] of this.#leases) void this.#extend(path, leases);
      },
      Math.min(options.lease / 6, 500),
    );
  }

  async receive(path: string, request: object): Promise<Received> {
    const poll = new AbortController();
    // The empty field `runs` is a version check: a gateway that is too old to report attempts rejects it, and does so
    // before it leases any job.
    const body = encode({ wait_ms: POLL_MS, ...request, lease_ms: this.options.lease, wait_for_topic: true, runs: [] });
    const headers = {
      "Drmq-Report-Pause": "1",
      "Drmq-Job-Details": "1",
      "Drmq-Reader": "worker",
      "Drmq-Confirm-From": String(this.options.confirmFrom),
      ...(this.options.runsTasks && { "Drmq-Tasks": "1" }),
    };
    const call = {
      method: "POST",
      path: `${path}/receive`,
      body,
      headers,
      timeout: POLL_MS + RESPONSE_MS,
      signal: poll.signal,
    };
    this.#polls.add(poll);
    try {
      const reply = await this.#request<Received>(call);
      const leases = this.#leases.get(path) ?? new Map<string, Lease>();
      const deadline = performance.now() + this.options.lease;
      this.#leases.set(path, leases);
      for (const { lease } of reply.messages) leases.set(lease, { deadline });
      return reply;
    } catch (error) {
      if (poll.signal.aborted) return { messages: [] };
      throw error;
    } finally {
      this.#polls.delete(poll);
    }
  }

  /** Makes the pending calls of `receive` end early. */
  cancel(): void {
    for (const poll of this.#polls) poll.abort();
  }

  /** Returns the leases that had ended. `fields` are further members of the request, as JSON with a leading comma. */
  async settle(
    path: string,
    route: string,
    leases: string[],
    fields: string,
    headers?: Record<string, string>,
  ): Promise<string[]> {
    const stale = await this.#post(path, route, leases, fields, undefined, headers);
    if (route !== "start") this.drop(path, leases);
    return stale;
  }

  drop(path: string, leases: string[]): void {
    for (const lease of leases) this.#leases.get(path)?.delete(lease);
  }

  progress(path: string, token: string, progress: string): void {
    const lease = this.#leases.get(path)?.get(token);
    if (lease) Object.assign(lease, { progress, hasNews: true });
  }

  beat(): void {
    this.#beat = performance.now();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** Reports when the cluster becomes unavailable, or available again. */
  async #request<T>(call: Call): Promise<T> {
    let outage;
    try {
      return await this.#gateway.once<T>(call);
    } catch (error) {
      if (error instanceof GatewayError && error.retriable && error.status !== 429) {
        outage = error.status ? `The gateway returns status ${error.status}` : "No gateway responds";
      } else outage = error instanceof GatewayError && error.problem.stale ? undefined : this.#outage;
      throw error;
    } finally {
      if (outage !== this.#outage && !call.signal?.aborted) this.notify({ outage: (this.#outage = outage) });
    }
  }

  async #post(
    path: string,
    route: string,
    leases: string[],
    fields: string,
    timeout?: number,
    headers?: Record<string, string>,
  ): Promise<string[]> {
    type Reply = { stale?: string[]; cancelled?: string[]; warning?: string };
    const call = {
      method: "POST",
      path: `${path}/${route}`,
      body: `{"leases":${encode(leases)}${fields}}`,
      timeout,
      headers,
    };
    const {
      stale = [],
      cancelled,
      warning,
    } = await this.#request<Reply>(call).catch((error: unknown) => {
      if (error instanceof GatewayError && Array.isArray(error.problem.stale)) return error.problem as Reply;
      throw error;
    });
    if (cancelled) this.notify({ path, cancelled });
    if (warning && route === "nack") this.notify({ warning });
    return stale;
  }

  async #extend(path: string, leases: Map<string, Lease>): Promise<void> {
    const now = performance.now();
    const dueBefore = now + this.options.lease - Math.min(this.options.lease / 3, EXTEND_MS);
    const due = [...leases].filter(([, { deadline, hasNews }]) => hasNews || deadline < dueBefore);
    // An overdue lease may still be valid, for example after a change of leader, so the attempts to extend it go on.
    const lost = due.filter(([, { deadline }]) => deadline > 0 && deadline <= now);
    for (const [, lease] of lost) lease.deadline = 0;
    if (lost.length > 0) this.notify({ path, lost: lost.map(([token]) => token) });
    if (this.#extending.has(path) || now > this.#beat + Math.max(1000, this.options.patience)) return;
    this.#extending.add(path);
    try {
      while (due.length > 0) await this.#extendOnce(path, due.splice(0, LEASES_MAX));
    } catch (error) {
      this.notify({ warning: `Cannot extend leases, and will try again: ${error}` });
    }
    this.#extending.delete(path);
  }

  async #extendOnce(path: string, due: [string, Lease][]): Promise<void> {
    const ms = this.options.lease;
    const deadline = performance.now() + ms;
    const progress = due.map(([, lease]) => lease.progress);
    const fields = `,"lease_ms":${ms}${progress.some(Boolean) ? `,"progress":${encode(progress)}` : ""}`;
    const lost = await this.#post(
      path,
      "extend",
      due.map(([token]) => token),
      fields,
      Math.min(RESPONSE_MS, Math.max(1000, ms / 3)),
    );
    for (const [i, [, lease]] of due.entries()) {
      Object.assign(lease, { deadline, hasNews: lease.progress !== progress[i] });
    }
    this.drop(path, lost);
    if (lost.length > 0) this.notify({ path, lost });
  }
}
