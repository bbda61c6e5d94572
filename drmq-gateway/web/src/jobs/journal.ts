// SPDX-License-Identifier: Apache-2.0
import type { FoundJob, Run } from "./api";

/** Where the output of the last failed attempt is. `drmqctl jobs show` has the same rules. */
export function journalOf(topic: string, job: FoundJob, runs: Run[]) {
  const hasFailed = job.state === "dead" || job.state === "retrying";
  const run = runs.find(({ outcome }) => outcome === "failed" || outcome === "dead") ?? (hasFailed ? job : undefined);
  const [, machine, pid] = /^([^:]+):(\d+)$/.exec(run?.worker ?? "") ?? [];
  if (!run || !machine || !(hasFailed || job.error)) return undefined;

  // Only commands have the fields of a job. No word may need quoting.
  const match = run.id && /^[\w.:/@-]+$/.test(run.id) ? `DRMQ_JOB=${run.id}` : `DRMQ_POSITION=${run.job}`;
  const words = run.exit_status ? `DRMQ_TOPIC=${topic} ${match}` : `_PID=${pid} --since @${Math.floor((run.started_at ?? 0) / 1000)}`;
  return { machine, command: `journalctl ${words}` };
}
