// SPDX-License-Identifier: Apache-2.0
// The package is CommonJS, because Jest cannot require() an ES module without --experimental-vm-modules.
// ES modules import the same files, so a program that mixes both has one copy of each class.
// Only bundlers read dist/esm, because some cannot turn a require() of Node's modules into an import.
export {
  DrmqError,
  GatewayError,
  Interrupted,
  JobExpired,
  JobFailed,
  JobNotFound,
  NoResult,
  PermanentFailure,
  ResultTimeout,
  Retry,
  Snooze,
  SoftTimeout,
} from "./base/errors.js";
export type { Duration, QueueLimits, Time } from "./base/values.js";
export type { BatchResult, BatchSummary, SentBatch } from "./jobs/batch.js";
export type { NewJob, QueueOptions, ScheduleOptions, SendOptions } from "./jobs/client.js";
export type { AroundJob } from "./jobs/hooks.js";
export type { Job, Progress, TaskJob } from "./jobs/job.js";
export type { FailedJob, QueueCounts } from "./jobs/monitor.js";
export type { RetryOptions } from "./jobs/policy.js";
export type { JobInfo, JobStatus, SentJob, WaitOptions } from "./jobs/results.js";
export { DeadJob } from "./worker/dead.js";
export type { DeadCallback } from "./worker/dead.js";
export type { WorkerOptions } from "./worker/worker.js";
export type { Connection, OutboxPool } from "./outbox/outbox.js";
export type { Transaction } from "./outbox/transactions.js";
export { App, currentJob } from "./app.js";
export type { AppOptions, DeclareOptions, TaskOptions } from "./app.js";
export { Queue } from "./queue.js";
export type { Handler, WorkOptions } from "./queue.js";
export type { BatchOptions, Callback, Task, TaskSendOptions } from "./task.js";
