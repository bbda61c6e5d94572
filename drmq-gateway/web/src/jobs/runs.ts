// SPDX-License-Identifier: Apache-2.0
import { listRuns, type Run, type RunQuery } from "./api";
import { fromEach } from "./queues";

const REQUESTS_MAX = 20;
const PAGE_RUNS = 100;

/** A page can be short. This continues until it has `limit` runs, for a bounded number of requests. */
export async function collectRuns(query: RunQuery & { limit: number }, signal: AbortSignal) {
  const all = await listRuns(query, signal);

  for (let i = 1; i < REQUESTS_MAX && all.next_cursor && all.runs.length < query.limit; i++) {
    const page = await listRuns({ ...query, cursor: all.next_cursor, limit: query.limit - all.runs.length }, signal);
    all.runs.push(...page.runs);
    all.next_cursor = page.next_cursor;
  }
  return all;
}

/** Where a page begins in one topic: at a cursor, without the first `skip` runs. `until` keeps new runs from shifting them. */
export interface RunStart {
  topic: string;
  cursor?: string;
  skip: number;
  until?: string;
}

/** Merges the histories of several topics into one page, newest first. */
export async function mergeRuns({ starts, ...query }: Omit<RunQuery, "topic"> & { starts: RunStart[] }, signal: AbortSignal) {
  const { rows, problem } = await fromEach(starts, async (start) => {
    const own = { ...query, topic: start.topic, until: start.until ?? query.until };
    const cursor = start.skip > 0 ? (await collectRuns({ ...own, cursor: start.cursor, limit: start.skip }, signal)).next_cursor : start.cursor;
    return cursor === null ? [] : [{ start, cursor, ...(await collectRuns({ ...own, cursor, limit: PAGE_RUNS }, signal)) }];
  });
  const runs = rows.flatMap((row) => row.runs).sort((a, b) => b.ended_at - a.ended_at).slice(0, PAGE_RUNS);

  const next = rows.flatMap(({ start, cursor, runs: read, next_cursor }): RunStart[] => {
    const skip = runs.filter((run) => run.topic === start.topic).length;
    if (skip === read.length) return next_cursor ? [{ ...start, cursor: next_cursor, skip: 0 }] : [];
    return [{ ...start, cursor, skip, until: start.until ?? String(Math.max(...read.map((run) => run.ended_at))) }];
  });
  const complete_since = Math.max(0, ...rows.map((row) => row.complete_since ?? 0));
  return { runs, problem, complete_since, enabled: rows.every((row) => row.enabled), incomplete: rows.some((row) => row.incomplete), next: next.length > 0 ? next : undefined };
}

/** Each retry of a dead letter begins with attempt 1 again. */
export const attemptName = ({ attempt, retries }: Run, prefix = "") => `${prefix}${attempt}${retries ? ` of retry ${retries}` : ""}`;
