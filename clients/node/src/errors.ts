// SPDX-License-Identifier: Apache-2.0

/** The base of this package's errors. */
export class DrmqError extends Error {
  override name = this.constructor.name;
}

/** A request failed. `status` is 0 if there was no response, and `problem` is the gateway's error object. */
export class GatewayError extends DrmqError {
  readonly retriable: boolean;

  constructor(message: string, readonly status = 0, readonly problem: Record<string, unknown> = {}) {
    super(message);
    this.retriable = [0, 408, 429].includes(status) || (status >= 500 && status !== 501);
  }
}

/** The job is a dead letter. The message has the error of its last attempt. */
export class JobFailed extends DrmqError {}

/** The job was cancelled, or has ended and has no stored result. */
export class NoResult extends DrmqError {}

/** The job has not ended in time. It stays queued. */
export class ResultTimeout extends DrmqError {}

/** Throw it in a handler to make the job a dead letter without further attempts. */
export class PermanentFailure extends DrmqError {}

export function isRetriable(error: unknown): boolean {
  return error instanceof GatewayError && error.retriable;
}
