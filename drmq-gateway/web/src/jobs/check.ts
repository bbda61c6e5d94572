// SPDX-License-Identifier: Apache-2.0
// Checks a value before the dashboard sends or schedules it. Workers of tasks can do nothing with any other value.
import { listSchedules } from "../admin-api";
import { getMessages, getTopic, NotFoundError } from "../api";
import { may } from "../permissions";
import { listRuns, listTasks } from "./api";

const SAMPLES = 20;
const NAMES_SHOWN = 10;
const TIMEOUT_MS = 30_000;
const FORM = '{"task": "NAME", "args": [...]}';

/**
 * The value does not look like a job for this queue. The user may send it anyway, because a queue can mix tasks with other jobs, and a task
 * can be new.
 */
export class DoubtError extends Error {}

/** Returns the task's name, or [] if the value is not a task's job. It needs only the start of the value, so a preview is enough. */
const taskAtStart = (value: string | null | undefined) => /^\s*\{\s*"task"\s*:\s*"([^"\\]+)"\s*,\s*"args"\s*:\s*\[/.exec(value ?? "")?.[1] ?? [];

/** A topic does not record that it is a queue of tasks, so this looks at its newest jobs, its runs and its schedules. */
async function knownTasks(topic: string): Promise<string[]> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const scheduled = (await listSchedules(signal)).filter((schedule) => schedule.topic === topic).flatMap((schedule) => taskAtStart(schedule.value));
  if (!may(["read", "topic", topic])) return scheduled;

  // Errors are ignored, so that a failure to read the jobs or the runs does not keep the user from sending.
  const [stored, ran] = await Promise.all([
    getMessages(topic, { order: "newest", limit: SAMPLES, preview: 512 }, signal).then(({ messages }) => messages.flatMap((message) => taskAtStart(message.value)), () => []),
    listRuns({ topic, limit: SAMPLES }, signal).then(({ runs }) => runs.flatMap((run) => (run.origin !== "schedule" && run.task) || []), () => []),
  ]);
  const counted = ran.length > 0 ? (await listTasks({ topic, since: "24h" }, signal)).tasks.flatMap((row) => row.task ?? []) : [];
  return [...new Set([...scheduled, ...stored, ...ran, ...counted])].sort();
}

function parseTask(value: string): string | undefined {
  try {
    const { task, args, kwargs = {} } = JSON.parse(value);
    return typeof task === "string" && Array.isArray(args) && kwargs?.constructor === Object ? task : undefined;
  } catch {
    return undefined;
  }
}

/** Throws if the topic does not exist. Unless `isConfirmed`, it also throws if the value does not fit a queue of tasks. */
export async function checkJob(topic: string, value: string, isConfirmed: boolean) {
  await getTopic(topic).catch((error: unknown) => {
    throw error instanceof NotFoundError ? new Error(`There is no topic "${topic}". Check its name, or create it on the page Topics.`) : error;
  });
  if (isConfirmed) return;
  const known = await knownTasks(topic);
  const task = parseTask(value);
  const names = `${known.slice(0, NAMES_SHOWN).join(", ")}${known.length > NAMES_SHOWN ? ", …" : ""}`;

  if (task === undefined && known.length > 0) throw new DoubtError(`${topic} is a queue of tasks, so the value must be JSON of the form ${FORM}. Its tasks are: ${names}.`);
  if (task === undefined && /^\s*\{\s*["']?task\b/.test(value)) throw new DoubtError(`The value looks like a task, but is not JSON of the form ${FORM}.`);
  if (task !== undefined && known.length > 0 && !known.includes(task)) throw new DoubtError(`${topic} has had no job of the task "${task}" lately. Its tasks are: ${names}.`);
}
