// SPDX-License-Identifier: Apache-2.0
import { changeJob, type Job, type JobAction, type JobState } from "../admin-api";
import { Badge } from "../components/Badge";
import { DialogButton } from "../components/DialogButton";
import { Entry } from "../components/Entry";
import { bytes, dateTime, plural } from "../format";
import { deadLetterTopic, type Need } from "../permissions";
import { JobProgress } from "./JobProgress";
import { taskOf } from "./task";

interface Props {
  group: string;
  topic: string;
  job: Job;
  onChange: (result: string) => void;
}

const ACTIONS: Record<JobState, JobAction[]> = {
  ready: ["jobs/cancel"],
  running: ["jobs/cancel"],
  delayed: ["jobs/run", "jobs/cancel"],
  retrying: ["jobs/run", "jobs/cancel"],
  dead: ["dead-letters/retry", "dead-letters/delete"],
};

const shown = (text: string | null | undefined, base64: string | undefined) => (base64 === undefined ? text : `base64: ${base64}`);

export function JobEntry({ group, topic, job, onChange }: Props) {
  const letters = deadLetterTopic(group, topic);
  const key = shown(job.key, job.key_base64);
  const actions: Record<JobAction, { action: string; effect: string; needs: Need[] }> = {
    "jobs/run": { action: "Run now", effect: `It becomes due now, for ${group} only.`, needs: [["manage", "group", group]] },
    "jobs/cancel": { action: "Cancel job", effect: `No work queue of ${topic} gets it again. A running attempt is not stopped.`, needs: [["write", "topic", topic]] },
    "dead-letters/retry": { action: "Retry", effect: `It is queued again at a new position, for ${group} only.`, needs: [["read", "topic", letters], ["write", "topic", topic]] },
    "dead-letters/delete": { action: "Delete", effect: "The dead letter is discarded permanently.", needs: [["manage", "topic", letters]] },
  };

  return (
    <Entry
      name={job.job}
      subject={taskOf(job.value)}
      badge={job.priority > 0 && <Badge tone="info">priority {job.priority}</Badge>}
      facts={[
        !!key && `Key ${key}`,
        job.attempts > 0 && plural(job.attempts, "attempt"),
        !!job.snoozes && plural(job.snoozes, "snooze"),
        job.member && `held by ${job.member}`,
        job.due_at !== null && `${job.state === "running" ? "lease ends" : "due"} ${dateTime(job.due_at)}`,
        job.dead_at !== null && `died ${dateTime(job.dead_at)}`,
        job.exit_status !== null && `exit status ${job.exit_status}`,
        bytes(job.value_bytes),
      ]}
      problem={shown(job.error, job.error_base64)}
      actions={ACTIONS[job.state].map((id) => {
        const { action, effect, needs } = actions[id];
        return (
          <DialogButton key={id} action={action} title={`${action}: ${job.job}`} needs={needs} onSubmit={() => changeJob(group, topic, id, job.job).then(onChange)}>
            <p>{effect}</p>
          </DialogButton>
        );
      })}
    >
      {job.progress && <JobProgress text={job.progress} />}
      <pre>{job.unreadable ? "The message cannot be read now." : `${shown(job.value, job.value_base64) ?? "(no value)"}${job.truncated ? "…" : ""}`}</pre>
    </Entry>
  );
}
