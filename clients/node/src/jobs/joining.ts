// SPDX-License-Identifier: Apache-2.0
// Combines the single sends of one iteration of the event loop into one request. joining.py does the same for Python.
//
// A request is retried unchanged, with the same idempotency key. If a request is rejected and is known to have stored
// nothing, each half of it is sent again, so that one invalid job does not fail the others. A job that may exceed the
// queue's size limit is sent alone, because the brokers could reject its request after storing some of the other jobs.
import timers from "node:timers";
import { GatewayError } from "../base/errors.js";
import { REQUEST_BYTES, repeated } from "../base/gateway.js";
import { takeBatch } from "../base/values.js";

const RECORD_BYTES = 200; // the maximum number of bytes by which a stored job exceeds its message
const REJECTIONS = [400, 413]; // the statuses with which one invalid job can fail a whole request
const { setImmediate } = timers; // a test may replace the timers later

export type Position = { partition: number; offset: number; duplicate?: true; replaced_other_task?: true };

/** Sends jobs of one kind to one queue. */
export interface Route {
  hasIds: boolean;
  create(): Promise<void>;
  largestJob(): Promise<number>;
  forgetLargestJob(): void;
  post(messages: string[]): Promise<Position[]>;
}

type Send = { message: string; key?: string } & PromiseWithResolvers<Position>;

/** Whether the brokers store all of the jobs or none, because they go to one partition under one key. */
const isAtomic = (route: Route, sends: Send[]) => !route.hasIds && sends.every(({ key }) => key === sends[0].key);

function hasStoredNothing(error: GatewayError, route: Route, sends: Send[]): boolean {
  const isFromProxy = Object.keys(error.problem).length === 0;
  const isTooLarge = error.status === 413 && (isFromProxy || error.message.includes("--max-body"));
  return !repeated.has(error) && (isTooLarge || error.message.endsWith("Nothing was sent.") || isAtomic(route, sends));
}

async function deliver(route: Route, sends: Send[]): Promise<void> {
  try {
    const positions = await route.post(sends.map(({ message }) => message));
    return sends.forEach((send, i) => send.resolve(positions[i]));
  } catch (error) {
    if (sends.length === 1 || !(error instanceof GatewayError && REJECTIONS.includes(error.status))) {
      return fail(sends, error);
    }
    if (!hasStoredNothing(error, route, sends)) {
      route.forgetLargestJob();
      const detail = `${error.message.replace(/\.$/, "")}. This job shared its request with others, and may have been stored`;
      return fail(sends, new GatewayError(detail, error.status, { ...error.problem, detail }));
    }
  }
  await deliver(route, sends.slice(0, sends.length >> 1));
  await deliver(route, sends.slice(sends.length >> 1));
}

function fail(sends: Send[], error: unknown): void {
  for (const send of sends) send.reject(error);
}

async function flush(route: Route, sends: Send[]): Promise<void> {
  await route.create();
  const limit = sends.length === 1 || isAtomic(route, sends) ? Infinity : (await route.largestJob()) - RECORD_BYTES;
  const small: Send[] = [];
  for (const send of sends) {
    if (limit === Infinity || Buffer.byteLength(send.message) <= limit) small.push(send);
    else void deliver(route, [send]);
  }
  while (small.length > 0) {
    const batch = takeBatch(small, REQUEST_BYTES, ({ message }) => message);
    void deliver(route, batch);
  }
}

export class Joiner {
  readonly #open = new Map<string, Send[]>();

  /** Sends with the same `name` must have the same route. */
  send(name: string, route: () => Route, message: string, key?: string): Promise<Position> {
    const sends = this.#open.get(name) ?? this.#begin(name, route());
    const { promise, resolve, reject } = Promise.withResolvers<Position>();
    sends.push({ message, key, promise, resolve, reject });
    return promise;
  }

  #begin(name: string, route: Route): Send[] {
    const sends: Send[] = [];
    this.#open.set(name, sends);
    setImmediate(() => {
      this.#open.delete(name);
      flush(route, sends).catch((error: unknown) => fail(sends, error));
    });
    return sends;
  }
}
