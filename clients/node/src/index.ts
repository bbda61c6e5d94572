// SPDX-License-Identifier: Apache-2.0
// The package is CommonJS, because Jest cannot require() an ES module without --experimental-vm-modules.
// ES modules import the same files, so a program that mixes both has one copy of each class.
// Only bundlers read dist/esm, because some cannot turn a require() of Node's modules into an import.
export { App, currentJob } from "./app.js";
export type { AppOptions, DeclareOptions, TaskJob, TaskOptions } from "./app.js";
export type { BatchResult, BatchSummary, SentBatch } from "./batch.js";
export type { NewJob, QueueOptions, ScheduleOptions, SendOptions } from "./client.js";
export { DeadJob } from "./dead.js";
export type { DeadCallback } from "./dead.js";
export { DrmqError, GatewayError, Interrupted, JobExpired, JobFailed, JobNotFound, NoResult, PermanentFailure, ResultTimeout, Retry, Snooze, SoftTimeout } from "./errors.js";
export type { AroundJob } from "./hooks.js";
export type { Job, Progress, RetryOptions } from "./job.js";
export type { FailedJob, QueueCounts } from "./monitor.js";
export type { Connection, OutboxPool } from "./outbox.js";
export { Queue } from "./queue.js";
export type { Handler, WorkOptions } from "./queue.js";
export type { JobInfo, JobStatus, SentJob, WaitOptions } from "./results.js";
export type { BatchOptions, Callback, Task, TaskSendOptions } from "./task.js";
export type { Transaction } from "./transactions.js";
export type { Duration, QueueLimits, Time } from "./values.js";
export type { WorkerOptions } from "./worker.js";
