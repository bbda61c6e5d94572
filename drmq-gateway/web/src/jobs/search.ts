// SPDX-License-Identifier: Apache-2.0
import { listJobs, type Job, type JobQuery } from "./api";

export const PAGE_JOBS = 25;
const SCANNED_JOBS = 1000;
const REQUESTS_MAX = 20;

type Search = JobQuery & { text: string };

/** Removes the differences of case, of Unicode composition and of JSON's escapes. */
const fold = (text: string) =>
  text
    .replace(/\\u([0-9a-f]{4})/gi, (_, code: string) => String.fromCharCode(parseInt(code, 16)))
    .toUpperCase()
    .normalize("NFKC");

export const isFiltered = ({ text, error, kind, task, since, until }: Search) => !!(text || error || kind || task || since || until);

/** Reads until it has a page of jobs whose position is the text or whose listed fields contain it, for a bounded number of requests. */
export async function searchJobs(search: Search, signal: AbortSignal) {
  const { text, ...query } = search;
  const wanted = fold(text);
  const matches = (job: Job) => !text || job.job === text || [job.id, job.task, job.key, job.value, job.error, job.member].some((field) => field && fold(field).includes(wanted));
  const jobs: Job[] = [];
  let cursor = query.cursor;
  let warning: string | undefined;

  for (let i = 0; i < REQUESTS_MAX && jobs.length < PAGE_JOBS && (i === 0 || cursor); i++) {
    const page = await listJobs({ ...query, cursor, limit: isFiltered(search) ? SCANNED_JOBS : PAGE_JOBS - jobs.length }, signal);
    jobs.push(...page.jobs.filter(matches));
    warning ??= page.warning;
    if (text && page.jobs.some((job) => job.truncated)) warning ??= "Only the first 256 bytes of long jobs were searched. The page of the topic searches whole messages.";
    cursor = page.next_cursor ?? undefined;
  }
  return { jobs, cursor, warning };
}
