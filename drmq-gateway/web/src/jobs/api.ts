// SPDX-License-Identifier: Apache-2.0
// The routes for jobs, their history and batches. /openapi.json describes them.
import { queryString, queuePath, request, topicPath } from "../api";
import { count, plural } from "../format";
import { errorText } from "../hooks";
import type { Responses, Schemas } from "../openapi";

/** A topic, and a group that leases its messages. */
export interface Queue {
  topic: string;
  group: string;
}

/** A time is in milliseconds since 1970, or a duration before now such as "1h". An empty field matches everything. */
export interface Filter extends Queue {
  task: string;
  since: string;
  until: string;
}

interface Paging {
  cursor?: string;
  limit?: number;
}

export type Job = Schemas["Job"];
export type JobState = Job["state"];
export type FoundJob = Responses["findJob"];
export type Run = Responses["listRuns"]["runs"][number];
export type Statistics = Responses["listTasks"];
export type TaskRow = Statistics["tasks"][number];
export type FailureGroup = Responses["listFailures"]["failures"][number];
export type BatchRow = Responses["listBatches"]["batches"][number];
export type JobQuery = Filter & Paging & { state: JobState; error?: string; kind?: string };
export type RunQuery = Partial<Filter> & Paging & { topic: string; job?: string; failed?: true; outcome?: string; min_duration_ms?: number };

export const withQuery = (path: string, query: object) => [path, queryString(Object.fromEntries(Object.entries(query).filter(([, value]) => value)))].filter(Boolean).join("?");
const get = <T>(path: string, query: object, signal: AbortSignal) => request<T>("GET", withQuery(path, query), { signal });

export const listJobs = ({ group, topic, ...query }: JobQuery, signal: AbortSignal) => get<Responses["listJobs"]>(`${queuePath(group, topic)}/jobs`, query, signal);
export const listFailures = ({ group, topic, ...query }: JobQuery, signal: AbortSignal) => get<Responses["listFailures"]>(`${queuePath(group, topic)}/failures`, query, signal);
export const listRuns = ({ topic, ...query }: RunQuery, signal: AbortSignal) => get<Responses["listRuns"]>(`${topicPath(topic)}/jobs/history`, query, signal);
export const listTasks = (query: Partial<Filter>, signal: AbortSignal) => get<Statistics>("tasks", query, signal);
export const searchId = (id: string, signal: AbortSignal) => get<Responses["searchJobs"]>("jobs/search", { id }, signal);

/** `job` is an id or a position. */
export const findJob = ({ topic, ...query }: Queue & { job: string }, signal: AbortSignal) => get<FoundJob>(`${topicPath(topic)}/jobs/find`, query, signal);

export function getResult({ topic, job }: { topic: string; job: string }, signal: AbortSignal) {
  const [partition, offset] = job.split(":");
  return get<Responses["getResult"]>(`${topicPath(topic)}/partitions/${partition}/results/${offset}`, {}, signal);
}

export const listBatches = (topic: string, signal: AbortSignal, state?: "ended") => get<Responses["listBatches"]>(`${topicPath(topic)}/batches`, { state }, signal);

const batchPath = (topic: string, batch: string) => `${topicPath(topic)}/batches/${encodeURIComponent(batch)}`;
export const getBatch = ({ topic, batch }: { topic: string; batch: string }, signal: AbortSignal) => get<Responses["getBatch"]>(batchPath(topic, batch), {}, signal);
export const listBatchResults = ({ topic, batch, ...query }: { topic: string; batch: string; from: number; limit: number }, signal: AbortSignal) =>
  get<Responses["listBatchResults"]>(`${batchPath(topic, batch)}/results`, query, signal);

const DONE = { "jobs/run": "made due", "jobs/cancel": "cancelled", "dead-letters/retry": "queued again", "dead-letters/delete": "deleted" };
const JOBS_PER_REQUEST = 1000;

export type JobAction = keyof typeof DONE;

export interface Change {
  isComplete: boolean;
  text: string;
}

/** Returns what became of the jobs, which are positions. Throws if none was changed. */
export async function changeJobs({ group, topic }: Queue, action: JobAction, jobs: string[], name: string): Promise<Change> {
  const path = `${action === "jobs/cancel" ? topicPath(topic) : queuePath(group, topic)}/${action}`;
  const reasons = new Set<string>();
  let changed = 0;

  try {
    for (let i = 0; i < jobs.length; i += JOBS_PER_REQUEST) {
      const { results } = await request<Responses["runJobs"]>("POST", path, { body: { jobs: jobs.slice(i, i + JOBS_PER_REQUEST) } });
      // A cancellation has a result for each group. This group's result counts, or else the first.
      const own = new Map([...[...results].reverse(), ...results.filter((r) => r.group === group)].map((r) => [r.job, r]));
      for (const { ok, explanation, result } of own.values()) {
        if (ok) changed++;
        if (!ok || result === "running") reasons.add(explanation ?? result);
      }
    }
  } catch (error) {
    if (changed === 0) throw error;
    return { isComplete: false, text: `At least ${count(changed)} of ${plural(jobs.length, "job")} ${DONE[action]}. ${errorText(error)}` };
  }
  const why = reasons.size > 0 ? `: ${[...reasons].join("; ")}` : "";
  if (changed === 0) throw new Error(`Nothing was changed${why}.`);
  if (changed < jobs.length) return { isComplete: false, text: `${count(changed)} of ${plural(jobs.length, "job")} ${DONE[action]}. The others were not${why}.` };
  return { isComplete: true, text: `${name} ${DONE[action]}${why}.` };
}
