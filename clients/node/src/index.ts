// SPDX-License-Identifier: Apache-2.0
export { DrmqError, GatewayError, JobFailed, NoResult, PermanentFailure, ResultTimeout } from "./errors.js";
export { Queue } from "./queue.js";
export type { NewJob, QueueOptions, ScheduleOptions, SendOptions, SentJob } from "./queue.js";
export type { Duration } from "./values.js";
export type { Handler, Job, WorkOptions } from "./worker.js";
