// SPDX-License-Identifier: Apache-2.0
// The policy of a job: its attempts, the delays between them, and its time limits.
import type { Class } from "../base/codec.js";
import { Retry } from "../base/errors.js";
import { DELAY_MS_MAX, type Duration, isTemporalDuration, milliseconds } from "../base/values.js";

const TIMER_MS_MAX = 24 * 86_400_000; // setTimeout fires at once from 2 ** 31
// Few steps, so that failed jobs can still share a request.
const JITTER = [0.9, 0.95, 1, 1.05, 1.1];

/** The time limit of an attempt, and the delays between attempts. */
export interface RetryOptions {
  /** A constant delay between attempts, or the first and the longest of delays that double. */
  backoff?: Duration | readonly [first: Duration, longest: Duration];
  /** Other delays for some classes of errors. The first match applies. */
  delays?: Iterable<readonly [Class<unknown>, Duration]>;
  /** An attempt fails after this time. null means no limit. */
  timeout?: Duration | null;
}

/** Times are in milliseconds. An absent field uses the group's setting. The broker enforces `groupAttempts`. */
export type Policy = {
  attempts?: number;
  backoff?: number[];
  delays?: [Class<unknown>, number][];
  timeout?: number;
  softTimeout?: number;
  groupAttempts?: number;
};

export function policyOf({ backoff, delays = [], timeout }: RetryOptions, softTimeout?: Duration | null): Policy {
  const [hard, soft] = Object.entries({ timeout, softTimeout }).map(([name, time]) =>
    time === undefined || time === null ? undefined : milliseconds(name, time, 1),
  );
  if (soft && hard && soft >= hard) {
    throw new RangeError(`softTimeout must be shorter than timeout, which is ${hard / 1000} s`);
  }
  if (soft && soft > TIMER_MS_MAX) throw new RangeError("softTimeout must be at most 24 days");
  const range =
    backoff === undefined
      ? undefined
      : typeof backoff === "object" && !isTemporalDuration(backoff)
        ? backoff
        : [backoff, backoff];
  const ms = range?.map((delay) => milliseconds("backoff", delay, 0, DELAY_MS_MAX));
  if (ms && !(ms.length === 2 && ms[0] <= ms[1])) {
    throw new RangeError("backoff must be one delay, or the first and the longest");
  }
  return {
    backoff: ms,
    delays: [...delays].map(([type, delay]) => {
      if (typeof type !== "function") throw new TypeError("delays must be pairs of a class and a duration");
      return [type, milliseconds("delays", delay, 0, DELAY_MS_MAX)];
    }),
    timeout: hard,
    softTimeout: soft,
  };
}

export function delayOf({ backoff, delays }: Policy, attempt: number, error: unknown): number | undefined {
  const own =
    (error instanceof Retry ? error.after : undefined) ?? delays?.find(([type]) => error instanceof type)?.[1];
  if (own !== undefined || !backoff) return own;
  const [first, longest] = backoff;
  if (first === longest) return first;
  const delay =
    Math.min(longest, first * 2 ** Math.min(attempt - 1, 40)) * JITTER[Math.floor(Math.random() * JITTER.length)];
  return Math.min(DELAY_MS_MAX, Math.round(delay));
}

// Together these retry a job for about a day.
export const ATTEMPTS = 35;
export const BACKOFF = ["2s", "1h"] as const;
/** Also applies to a job whose task is unknown, because a newer worker may know it. */
export const DEFAULT_POLICY: Policy = { ...policyOf({ backoff: BACKOFF, timeout: "30min" }), attempts: ATTEMPTS };
