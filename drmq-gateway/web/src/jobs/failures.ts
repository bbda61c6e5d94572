// SPDX-License-Identifier: Apache-2.0
import { listFailures, type FailureGroup, type JobQuery, type Queue } from "./api";
import { fromEach, isChosen, isReadable, listQueues } from "./queues";

/** Each request groups 10,000 jobs. */
const REQUESTS_MAX = 20;

export type Start = Queue & { cursor?: string };

/** The jobs of a queue that have one kind of error, and how many of them each task has. */
export type Failure = Queue & Omit<FailureGroup, "task"> & { tasks: Map<string, number> };

export type ErrorMessage = FailureGroup["messages"][number];

/** The rows without a kind, which count the rare messages, come last. */
export const byCount = (a: ErrorMessage, b: ErrorMessage) => Number(!a.kind) - Number(!b.kind) || b.count - a.count;

/**
 * Adds up the counts of equal error messages from several tasks and requests. If one response has a single row for a whole pattern, the
 * other responses' messages with that pattern are added to it, so that its count matches the jobs that its id selects.
 */
function addUp(messages: ErrorMessage[]): ErrorMessage[] {
  const ids = new Set(messages.map((message) => message.kind));
  const rows = new Map<string | null, ErrorMessage>();

  for (const message of messages) {
    const id = ids.has(message.pattern) ? message.pattern : message.kind;
    const row = rows.get(id) ?? { ...message, kind: id, count: 0 };
    rows.set(id, { ...row, count: row.count + message.count, varies: row.varies || id !== message.kind });
  }
  return [...rows.values()].sort(byCount);
}

function merge(kinds: Map<string, Failure>, queue: Queue, { task, ...part }: FailureGroup) {
  const all = kinds.get(part.kind) ?? { ...queue, ...part, count: 0, jobs: [] as string[], messages: [] as ErrorMessage[], tasks: new Map<string, number>() };

  all.count += part.count;
  all.jobs.push(...part.jobs);
  all.messages.push(...part.messages);
  all.tasks.set(task ?? "", (all.tasks.get(task ?? "") ?? 0) + part.count);
  if (part.first_at) all.first_at = Math.min(all.first_at ?? Infinity, part.first_at);
  if (part.last_at) all.last_at = Math.max(all.last_at ?? 0, part.last_at);
  kinds.set(part.kind, all);
}

export async function loadFailures({ starts, ...query }: JobQuery & { starts: Start[] | undefined }, signal: AbortSignal) {
  const queues: Start[] = starts ?? (await listQueues(signal)).queues.filter((queue) => isChosen(queue, query) && isReadable(queue) && queue.counts[query.state] !== 0);
  const next: Start[] = [];
  const { rows, problem } = await fromEach(queues, async ({ topic, group, cursor }) => {
    const kinds = new Map<string, Failure>();
    for (let i = 0; i < REQUESTS_MAX && (i === 0 || cursor); i++) {
      const page = await listFailures({ ...query, topic, group, cursor }, signal);
      for (const part of page.failures) merge(kinds, { topic, group }, part);
      cursor = page.next_cursor ?? undefined;
    }
    if (cursor) next.push({ topic, group, cursor });
    return [...kinds.values()].map((failure) => ({ ...failure, messages: addUp(failure.messages) }));
  });
  return { rows: rows.sort((a, b) => b.count - a.count), problem, next };
}
