// SPDX-License-Identifier: Apache-2.0
import { Badge } from "../components/Badge";
import { Entry } from "../components/Entry";
import { bytes, dateTime, plural } from "../format";
import { useQuery } from "../hooks";
import { errorLine } from "../topics/failure";
import type { Change, Job, Queue } from "./api";
import { celeryJob, mayBeCelery } from "./celery";
import { JobActions } from "./JobActions";
import { JobProgress } from "./JobProgress";
import { jobLink } from "./links";
import { loadMessage } from "./message";
import { taskOf } from "./task";

const shown = (text: string | null | undefined, base64: string | undefined) => (base64 === undefined ? text : `base64: ${base64}`);

export function JobEntry({ queue, job, onChange }: { queue: Queue; job: Job; onChange: (change: Change) => void }) {
  const whole = useQuery(loadMessage, job.truncated && mayBeCelery(job.value) ? { ...queue, job: job.job } : undefined, Infinity);
  const celery = celeryJob(whole.data?.value ?? job.value);
  const key = shown(job.key, job.key_base64);
  const name = job.id ?? job.job;

  return (
    <Entry
      name={name}
      href={jobLink(queue.topic, job.job, queue.group)}
      subject={celery?.task ?? taskOf(job.value) ?? job.task}
      badge={job.priority > 0 && <Badge tone="info">priority {job.priority}</Badge>}
      facts={[
        !!job.id && job.job,
        !!key && `key ${key}`,
        job.attempts > 0 && plural(job.attempts, "attempt"),
        !!job.snoozes && plural(job.snoozes, "snooze"),
        !!job.delivered_at && `running since ${dateTime(job.delivered_at)}`,
        job.member && `held by ${job.member}`,
        !!job.sent_at && `sent ${dateTime(job.sent_at)}`,
        job.due_at !== null && `${job.state === "running" ? "lease ends" : "due"} ${dateTime(job.due_at)}`,
        job.dead_at !== null && `died ${dateTime(job.dead_at)}`,
        job.exit_status !== null && `exit status ${job.exit_status}`,
        bytes(job.value_bytes),
      ]}
      problem={errorLine(shown(job.error, job.error_base64) ?? "", job.exit_status !== null)}
      actions={<JobActions queue={queue} state={job.state} jobs={[job.job]} name={`Job ${name}`} onChange={onChange} />}
    >
      {job.progress && <JobProgress text={job.progress} />}
      <pre>{job.unreadable ? "The message cannot be read now." : (celery?.call ?? `${shown(job.value, job.value_base64) ?? "(no value)"}${job.truncated ? "…" : ""}`)}</pre>
    </Entry>
  );
}
