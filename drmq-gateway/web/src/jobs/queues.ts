// SPDX-License-Identifier: Apache-2.0
import { listGroups, listTopics, summarizeDeadLetters, type GroupRow } from "../api";
import { errorText } from "../hooks";
import { may, splitDeadLetters } from "../permissions";
import type { JobState, Queue } from "./api";

export const STATES: [JobState, string][] = [["ready", "Waiting"], ["running", "Running"], ["delayed", "Delayed"], ["retrying", "Retrying"], ["dead", "Dead"]];

/** `awaited` means that the group has not had a worker yet. `group` is empty if the user may see none of the queue's groups. */
export interface QueueRow extends Queue, Pick<GroupRow, "members" | "awaited" | "paused" | "oldest_due_ms"> {
  counts: Partial<Record<JobState, number | null>>;
}

export const queueKey = ({ topic, group }: Queue) => `${topic}/${group}`;
/** Without these rights, a user sees the counts of a queue, but not its jobs. */
export const isReadable = ({ topic, group }: { topic: string; group?: string }) => may(["read", "topic", topic]) && (!group || may(["read", "group", group]));
export const isChosen = (queue: Queue, { topic, group }: Queue) => (!topic || queue.topic === topic) && (!group || queue.group === group);

export async function listQueues(signal: AbortSignal) {
  const [{ groups, unavailable_shards }, letters] = await Promise.all([listGroups(signal, true), summarizeDeadLetters(signal)]);
  const dead = new Map(letters.queues.map((row) => [queueKey(row), row.waiting]));
  const queues = groups
    .filter((row) => row.kind === "queue" && (row.paused || splitDeadLetters(row.topic)?.group !== row.group)) // workers read their dead letters for on_dead
    .map((row): QueueRow => {
      const { due, leased, delayed, retrying } = row;
      const scheduled = typeof delayed === "number" && retrying !== null ? delayed - retrying : null;
      return { ...row, counts: { ready: due, running: leased, delayed: scheduled, retrying, dead: dead.get(queueKey(row)) ?? (letters.complete ? 0 : null) } };
    });
  return { queues: queues.sort((a, b) => a.topic.localeCompare(b.topic)), unavailable_shards };
}

/** Lists the topics that were created as queues, whether or not they have a group. */
export const listQueueTopics = async (signal: AbortSignal) => (await listTopics(signal)).filter((topic) => topic.cleanup === "acked");

const QUEUES_MAX = 50;
const PARALLEL_REQUESTS = 4;

/** Loads rows from a bounded number of queues. A queue that fails or is left out adds a problem, and does not hide the others. */
export async function fromEach<Q extends { topic: string }, T>(queues: Q[], load: (queue: Q) => Promise<T[]>) {
  const problems = queues.length > QUEUES_MAX ? [`Only the first ${QUEUES_MAX} of ${queues.length} queues were read.`] : [];
  const waiting = queues.slice(0, QUEUES_MAX).entries();
  const rows: T[][] = [];

  async function work() {
    for (const [i, queue] of waiting) {
      try {
        rows[i] = await load(queue);
      } catch (error) {
        problems.push(`${queue.topic}: ${errorText(error)}`);
      }
    }
  }
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, work));
  return { rows: rows.flat(), problem: problems.join(" ") };
}
