// SPDX-License-Identifier: Apache-2.0
import { useCallback } from "react";
import { findJob } from "../admin-api";
import { Badge } from "../components/Badge";
import { Entry } from "../components/Entry";
import { Notice } from "../components/Notice";
import { dateTime, plural } from "../format";
import { link, usePoll } from "../hooks";
import { JobProgress } from "./JobProgress";

const LISTED = ["ready", "running", "delayed", "retrying", "dead"];

export function FoundJob({ topic, job }: { topic: string; job: string }) {
  const load = useCallback((signal: AbortSignal) => findJob(topic, job, signal), [topic, job]);
  const { data, error } = usePoll(load, 2000);

  if (error || !data) return <Notice>{error}</Notice>;
  const times = [["sent", data.sent_at], ["due", data.due_at], ["started", data.started_at], ["ended", data.ended_at]] as const;
  const list = data.group && LISTED.includes(data.state) && `${link("groups", data.group, "jobs")}?${new URLSearchParams({ topic, state: data.state })}`;
  return (
    <ul>
      <Entry
        name={data.job}
        subject={data.task}
        badge={<Badge tone={data.state === "dead" ? "bad" : data.state === "expired" ? "warn" : "info"}>{data.state}</Badge>}
        facts={[
          data.group && `group ${data.group}`,
          plural(data.attempts, "attempt"),
          !!data.snoozes && plural(data.snoozes, "snooze"),
          data.retries > 0 && `first at ${data.first_job}`,
          data.worker && `worker ${data.worker}`,
          ...times.map(([name, time]) => time !== null && `${name} ${dateTime(time)}`),
          data.exit_status !== null && `exit status ${data.exit_status}`,
          data.has_result && "has a result",
          ...(data.warnings ?? []),
        ]}
        problem={data.error}
        actions={list && <a href={list}>Open the list</a>}
      >
        {data.progress && <JobProgress text={data.progress} />}
      </Entry>
    </ul>
  );
}
