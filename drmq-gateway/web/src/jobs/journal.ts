// SPDX-License-Identifier: Apache-2.0
import type { FoundJob, Run } from "./api";

/** Where the output of the last failed attempt is. `drmqctl jobs show` has the same rules. */
export function journalOf(topic: string, job: FoundJob, runs: Run[]) {
  const hasFailed = job.state === "dead" || job.state === "retrying";
  const run = runs.find(({ outcome }) => outcome === "failed" || outcome === "dead") ?? (hasFailed ? job : undefined);
  const [, machine] = /^([^:]+):\d+$/.exec(run?.worker ?? "") ?? [];
  if (!run || !machine || !(hasFailed || job.error)) return undefined;

  // Only commands have the fields of a job. No word may need quoting.
  const match = run.id && /^[\w.:/@-]+$/.test(run.id) ? `DRMQ_JOB=${run.id}` : `DRMQ_POSITION=${run.job}`;
  // A task's log is selected by time, because a child of the worker writes it, and that child's pid is unknown.
  const start = Math.floor((run.started_at ?? run.ended_at ?? 0) / 1000);
  const end = Math.floor((run.ended_at ?? 0) / 1000);
  const words = run.exit_status ? `DRMQ_TOPIC=${topic} ${match}` : `--since @${start} --until @${Math.max(start, end) + 5}`;
  return { machine, command: `journalctl ${words}` };
}
