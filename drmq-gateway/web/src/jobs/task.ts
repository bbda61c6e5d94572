// SPDX-License-Identifier: Apache-2.0
import { celeryJob } from "./celery";

/** Returns the name in the job of a task, {"task": NAME, "args": [...]}, of which the start is enough, or in a whole job of Celery. */
export function taskOf(value: string | null | undefined): string | undefined {
  const celery = celeryJob(value);
  if (celery) return celery.task;
  const start = /^\s*\{\s*"task"\s*:\s*"(?:[^"\\]|\\.){1,300}"/.exec(value ?? "");
  try {
    const { task } = JSON.parse(start ? `${start[0]}}` : (value ?? ""));
    return typeof task === "string" && task ? task : undefined;
  } catch {
    return undefined;
  }
}

const NAME_FITS = 28;

/** The module ends with its separator. */
export function splitLongName(name: string) {
  const [, module, end] = /^(.+[./:])([^./:]+)$/.exec(name) ?? [];
  return name.length > NAME_FITS && module && end ? { module, end } : undefined;
}
