// SPDX-License-Identifier: Apache-2.0
import { listJobs, type Job, type JobState } from "../admin-api";

const PAGE_JOBS = 1000;
const PAGES_MAX = 20;
const HITS_ENOUGH = 25;

/** Removes the differences of case, of Unicode composition and of JSON's escapes. */
const fold = (text: string) =>
  text
    .replace(/\\u([0-9a-f]{4})/gi, (_, code: string) => String.fromCharCode(parseInt(code, 16)))
    .toUpperCase()
    .normalize("NFKC");

/** Reads a bounded number of pages, and returns the jobs whose id is the text or whose listed fields contain it. */
export async function searchJobs(group: string, topic: string, state: JobState, from: string | undefined, signal: AbortSignal, text: string) {
  const wanted = fold(text);
  const matches = (job: Job) => job.job === text || [job.key, job.value, job.error, job.member].some((field) => field && fold(field).includes(wanted));
  const jobs: Job[] = [];
  let cursor = from;
  let isTruncated = false;

  for (let i = 0; i < PAGES_MAX && jobs.length < HITS_ENOUGH && (i === 0 || cursor); i++) {
    const page = await listJobs(group, topic, state, cursor, signal, PAGE_JOBS);
    jobs.push(...page.jobs.filter(matches));
    isTruncated ||= page.jobs.some((job) => job.truncated);
    cursor = page.next_cursor ?? undefined;
  }
  return { jobs, next_cursor: cursor ?? null, isTruncated };
}
