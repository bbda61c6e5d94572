// SPDX-License-Identifier: Apache-2.0
import { findJob, listBatchResults, type Queue } from "./api";
import { collectRuns } from "./runs";

const PAGE_JOBS = 100;
const SCANNED_JOBS = 1000;
const REQUESTS_MAX = 20;

type Batch = { topic: string; batch: string };
type Result = Awaited<ReturnType<typeof listBatchResults>>["results"][number];

/** The batch still counts a job as failed after it was retried by hand. */
const isFailure = ({ state, retries }: Result) => !!retries || (state !== "pending" && state !== "done");

/** Returns the task of the batch's first job. The history has it once the job's message is gone. */
export async function loadBatchTask({ topic, batch, group }: Batch & Queue, signal: AbortSignal) {
  const job = (await listBatchResults({ topic, batch, from: 0, limit: 1 }, signal)).results[0]?.job;
  if (!job) return null;
  const { task } = await findJob({ topic, group, job }, signal);
  return task ?? (await collectRuns({ topic, group, job, limit: 1 }, signal)).runs[0]?.task ?? null;
}

/** Returns a page of the batch's jobs. With `onlyFailed`, it scans until the page is full, but makes at most REQUESTS_MAX requests. */
export async function loadBatchJobs({ onlyFailed, ...query }: Batch & { from: number; onlyFailed: boolean }, signal: AbortSignal) {
  if (!onlyFailed) return listBatchResults({ ...query, limit: PAGE_JOBS }, signal);
  const results: Result[] = [];
  let next: number | null = query.from;

  for (let i = 0; i < REQUESTS_MAX && next !== null && results.length < PAGE_JOBS; i++) {
    const page = await listBatchResults({ ...query, from: next, limit: SCANNED_JOBS }, signal);
    results.push(...page.results.filter(isFailure));
    next = page.next;
  }
  return { results, next };
}
