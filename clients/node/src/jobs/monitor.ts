// SPDX-License-Identifier: Apache-2.0
// Reads a queue's counts and its dead letters, for an application's own status pages.
import { DrmqError, GatewayError, ignoring, isRetriable } from "../base/errors.js";
import { parseData, rejectOptions, withoutPrefix } from "../base/values.js";
import { type Client, capturing, topicPath } from "./client.js";

const PAGE_MAX = 1000;

/** The number of jobs in each state. Delayed jobs can count as ready until a worker has joined their partition. */
export type QueueCounts = Record<"ready" | "delayed" | "running" | "retrying" | "dead", number>;

/** A dead letter. */
export interface FailedJob<Data = unknown> {
  /** The job's PARTITION:OFFSET. */
  id: string;
  /** The id that the job was sent with, if it has one. */
  ownId?: string;
  /** The name of the job's task. A job of a plain queue has none. */
  task?: string;
  /** The job's value, which is absent if it is not JSON. */
  data?: Data;
  /** The error of the last attempt that failed. */
  error?: string;
  /** The number of attempts that the job has used. */
  attempts?: number;
  /** When the job became a dead letter. */
  failedAt?: Date;
}

type Letter = Record<"id" | "task" | "value" | "error" | "stderr" | "reason", string | null> &
  Record<"attempts" | "dead_at", number | null> & { origin: { partition: number; offset: number } };
type Row = Record<"group" | "topic" | "kind", string> &
  Record<"due" | "delayed" | "leased" | "retrying", number> & { warning?: string };

/** The result is empty if the queue or its group does not exist yet. */
async function get<T>(client: Client, path: string): Promise<Partial<T>> {
  if (capturing.connection) {
    throw new DrmqError("A capture has no counts or dead letters. Use its fields jobs and errors, or startNode()");
  }
  return (await client.request<T>({ method: "GET", path }).catch(ignoring(404))) ?? {};
}

const letters = (client: Client, queue: string, query: string) =>
  get<{ dead_letters: Letter[]; total: number; next_cursor: string | null }>(
    client,
    `${client.queuePath(queue)}/dead-letters?${query}`,
  );

const unavailable = (queue: string) =>
  new GatewayError(`Cannot count the jobs of queue ${queue}, because a shard is unavailable`, 503);

/** The group's sums for the queue. They have a `warning` if they omit partitions that no worker has joined. */
async function groupRow(client: Client, queue: string): Promise<Row | undefined> {
  const { groups, unavailable_shards } = await client.request<{ groups: Row[]; unavailable_shards: number[] }>({
    method: "GET",
    path: "/consumer-groups",
  });
  const row = groups.find(({ group, topic, kind }) => group === client.group && topic === queue && kind === "queue");
  if (!row && unavailable_shards.length === 0) return undefined;
  if (!row || ![row.due, row.delayed, row.leased, row.retrying].every(Number.isInteger)) throw unavailable(queue);
  return row;
}

async function joinedPartitions(client: Client, queue: string): Promise<Set<number>> {
  const { partitions = [] } = await get<{ partitions: { topic: string; kind: string; partition: number }[] }>(
    client,
    `/consumer-groups/${encodeURIComponent(client.group)}`,
  );
  return new Set(
    partitions.filter(({ topic, kind }) => topic === queue && kind === "queue").map((one) => one.partition),
  );
}

async function jobsOutside(client: Client, queue: string, joined: Set<number>): Promise<number> {
  const { partitions = [] } = await get<{ partitions: { partition: number; live_messages: number | null }[] }>(
    client,
    `${topicPath(queue)}/usage`,
  );
  let sum = 0;
  for (const { live_messages } of partitions.filter(({ partition }) => !joined.has(partition))) {
    if (live_messages === null) throw unavailable(queue);
    sum += live_messages;
  }
  return sum;
}

export async function counts(client: Client, queue: string): Promise<QueueCounts> {
  const { total: dead = 0 } = await letters(client, queue, "limit=1"); // this fails if the user may not see the group
  for (let before: Set<number> | undefined; ;) {
    const row = await groupRow(client, queue);
    if (!row) return { ready: await jobsOutside(client, queue, new Set()), delayed: 0, running: 0, retrying: 0, dead };
    const sums = {
      ready: row.due,
      delayed: row.delayed - row.retrying,
      running: row.leased,
      retrying: row.retrying,
      dead,
    };
    if (!row.warning) return sums;
    // If no worker has joined meanwhile, the row has the sums of exactly these partitions.
    const joined = await joinedPartitions(client, queue);
    if (before?.symmetricDifference(joined).size === 0) {
      return { ...sums, ready: row.due + (await jobsOutside(client, queue, joined)) };
    }
    before = joined;
  }
}

function failedJob<Data>(letter: Letter, prefixOf: (task: string) => string): FailedJob<Data> {
  const { origin, id, task, value, error, stderr, reason, attempts, dead_at } = letter;
  const job = {
    id: `${origin.partition}:${origin.offset}`,
    ownId: withoutPrefix(id, task ? prefixOf(task) : ""),
    task: task ?? undefined,
    error: error || stderr || reason || undefined,
    attempts: attempts ?? undefined,
    failedAt: dead_at ? new Date(dead_at) : undefined,
  };
  try {
    return { ...job, data: parseData(value ?? "") as Data };
  } catch {
    return job;
  }
}

export async function failed<Data>(
  client: Client,
  queue: string,
  { limit = 100, ...unknown }: { limit?: number },
  prefixOf: (task: string) => string = () => "",
): Promise<FailedJob<Data>[]> {
  rejectOptions(unknown);
  if (!Number.isInteger(limit) || limit < 1) throw new RangeError(`limit must be a whole number from 1, not ${limit}`);
  const jobs: FailedJob<Data>[] = [];
  for (let cursor = ""; jobs.length < limit;) {
    const { dead_letters = [], next_cursor } = await letters(
      client,
      queue,
      `limit=${Math.min(PAGE_MAX, limit - jobs.length)}${cursor}`,
    );
    jobs.push(...dead_letters.map((letter) => failedJob<Data>(letter, prefixOf)));
    if (!next_cursor) break;
    cursor = `&cursor=${encodeURIComponent(next_cursor)}`;
  }
  return jobs;
}

/** Tries each gateway once. */
export async function ping({ connection: { address, gateway } }: Client): Promise<true> {
  for (let left = address.url.split(",").length; ;) {
    try {
      for (const path of ["/health", "/session"]) await gateway.retry({ method: "GET", path }, 0);
      return true;
    } catch (error) {
      if (--left === 0 || !isRetriable(error)) throw error;
    }
  }
}
