// SPDX-License-Identifier: Apache-2.0
// How a job appears in the log and in the history of runs: its task, its times, and the job that it came from.
import { PARENT_HEADER, SCHEDULE_HEADER, TASK_HEADER, encode } from "../base/values.js";
import type { Message, Outcome } from "../jobs/job.js";
import type { HeldJob, Source } from "./worker.js";

const NAME_MAX = 255;
// It finds most names without parsing the arguments.
const PLAIN_TASK = /^\{"task":("[ !#-[\]-~]{1,255}")/;

/** The gateway accepts neither a zero nor half of a surrogate pair. */
const jsonOf = (name?: string) =>
  name ? encode(Buffer.from(name.slice(0, NAME_MAX).replaceAll("\0", " ")).toString()) : "null";

function headerJson(value: unknown): string {
  const last: unknown = Array.isArray(value) ? value.at(-1) : value;
  return typeof last === "string" ? jsonOf(last) : "null";
}

export function taskOf({ source, message }: Pick<HeldJob, "source" | "message">): string | undefined {
  try {
    const task: unknown = source.taskAttempts && JSON.parse(message.value ?? "").task;
    return typeof task === "string" ? task : undefined;
  } catch {
    return undefined;
  }
}

/** Returns those of the messages that await a confirmation although they have attempts to spare. */
export function withSpareAttempts(source: Source, messages: Message[]): Message[] {
  const candidates = messages.filter((message) => message.confirm && message.last_attempt === false);
  const attempts = new Map(candidates.length > 0 ? source.attemptsByTask : []);
  return candidates.filter((message) => {
    const task = PLAIN_TASK.exec(message.value ?? "")?.[1].slice(1, -1) ?? taskOf({ source, message });
    return (message.attempt ?? Infinity) < (attempts.get(task ?? "") ?? 0);
  });
}

export function nameOf(job: HeldJob): string {
  const task = taskOf(job);
  const id = job.message.id;
  const names = [task && jsonOf(task).slice(1, -1), id && `id ${encode(id)}`].filter(Boolean).join(", ");
  return `${job.id} of queue ${job.source.name}${names && ` (${names})`}`;
}

/** How a job's run has ended, if it counts as one. */
export function endOf({ route, isDeclined, isSnoozed }: Outcome): "succeeded" | "failed" | "snoozed" | undefined {
  if (route === "nack" && !isDeclined) return isSnoozed ? "snoozed" : "failed";
  return route === "ack" ? "succeeded" : undefined;
}

export function runsField(jobs: HeldJob[]): string {
  const epoch = Date.now() - performance.now();
  const runs = jobs.map((job) => {
    const {
      value,
      due_at = null,
      headers: { [PARENT_HEADER]: parent, [TASK_HEADER]: named, [SCHEDULE_HEADER]: schedule },
    } = job.message;
    let task = job.source.taskAttempts ? (PLAIN_TASK.exec(value ?? "")?.[1] ?? jsonOf(taskOf(job))) : "null";
    let origin = typeof parent === "string" ? `job:${parent}` : "";
    if (task === "null") task = headerJson(named);
    if (task === "null" && schedule) {
      task = headerJson(schedule);
      origin = "schedule";
    }
    const times = job.begin < Infinity ? `${Math.round(epoch + job.begin)},${Math.round(job.ms * 1000)}` : "null,null";
    return `[${task},${due_at},${times}${origin && `,${jsonOf(origin)}`}]`;
  });
  return `,"runs":[${runs.join()}]`;
}
