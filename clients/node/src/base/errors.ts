// SPDX-License-Identifier: Apache-2.0
import { DELAY_MS_MAX, type Duration, milliseconds } from "./values.js";

/** The base of this package's errors. */
export class DrmqError extends Error {
  /** The name of the error's class. */
  override name = this.constructor.name;
}

/** A request to the gateway failed. */
export class GatewayError extends DrmqError {
  /** Whether the same request may succeed later. */
  readonly retriable: boolean;

  constructor(
    message: string,
    /** The HTTP status, or 0 if there was no response. */
    readonly status = 0,
    /** The gateway's error object, which is empty if it sent none. */
    readonly problem: Record<string, unknown> = {},
  ) {
    super(message);
    this.retriable = [0, 408, 429].includes(status) || (status >= 500 && status !== 501);
  }
}

/** The job is a dead letter. The message has the error of its last attempt. */
export class JobFailed extends DrmqError {}

/** The job was cancelled, or has ended and has no stored result. */
export class NoResult extends DrmqError {}

/** The queue has no job with the id, or no longer knows of it. */
export class JobNotFound extends NoResult {}

/** The job expired before any attempt succeeded. */
export class JobExpired extends NoResult {}

/** The job has not ended in time. It stays queued. */
export class ResultTimeout extends DrmqError {}

/**
 * The reason of a job's signal once the handler has run for its `softTimeout`. The handler can clean up until
 * `timeout`.
 */
export class SoftTimeout extends DrmqError {}

/** Throw it in a handler to make the job a dead letter without further attempts. */
export class PermanentFailure extends DrmqError {}

/** Throw it in a handler to run the job again after a delay of your choice. It uses an attempt. */
export class Retry extends DrmqError {
  /** In milliseconds. Without it, the usual back-off applies. */
  readonly after?: number;

  constructor({
    after,
    message = "The handler asked for a retry",
    ...options
  }: { after?: Duration; message?: string; cause?: unknown } = {}) {
    super(message, options);
    if (after !== undefined) this.after = milliseconds("after", after, 0, DELAY_MS_MAX);
  }
}

/** Throw it in a handler to run the job again after this time. It is not a failure, and uses no attempt. */
export class Snooze extends DrmqError {
  /** In milliseconds. */
  readonly after: number;

  constructor(after: Duration) {
    super("The handler has put its job off");
    this.after = milliseconds("Snooze", after, 0, DELAY_MS_MAX);
  }
}

/** A worker has stopped without waiting for its running jobs. They are back in their queues. */
export class Interrupted extends DrmqError {}

function leavesOf(error: unknown, depth = 0): unknown[] {
  const { name, errors } = Object(error);
  const isGroup = name === "AggregateError" && Array.isArray(errors) && errors.length > 0 && depth < 10;
  return isGroup ? errors.flatMap((one) => leavesOf(one, depth + 1)) : [error];
}

/**
 * Returns the error that decides a job's outcome if `error` is an AggregateError. That is its only error, its first if
 * all are PermanentFailure, or the longest Snooze if all are Snooze. Any other error is returned unchanged.
 */
export function soleError(error: unknown): unknown {
  const leaves = leavesOf(error);
  if (leaves.length === 1 || leaves.every((leaf) => leaf instanceof PermanentFailure)) return leaves[0];
  return leaves.every((leaf) => leaf instanceof Snooze) ? leaves.reduce((a, b) => (b.after > a.after ? b : a)) : error;
}

export function ignoring(...statuses: number[]): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof GatewayError && statuses.includes(error.status))) throw error;
  };
}

export function isRetriable(error: unknown): boolean {
  return error instanceof GatewayError && error.retriable;
}
