// SPDX-License-Identifier: Apache-2.0
import { Fragment, type ReactNode } from "react";
import type { Message } from "../api";
import { count, dateTime } from "../format";
import { link } from "../hooks";
import { headersOf } from "../topics/content";
import type { FoundJob, Run } from "./api";
import { celeryJob } from "./celery";
import { batchLink, jobLink, viewLink } from "./links";
import { taskOf } from "./task";

/** A callback's summary names the batch and its queue. */
function endedBatch(summary = ""): ReactNode {
  try {
    const { queue, batch } = JSON.parse(summary);
    return typeof queue === "string" && typeof batch === "string" && <a href={batchLink(queue, batch)}>Batch {batch} of {queue}</a>;
  } catch {
    return undefined;
  }
}

/** The history supplies what was lost with the job's message. */
export function JobFacts({ topic, job, runs, message }: { topic: string; job: FoundJob; runs: Run[]; message: Message | null | undefined }) {
  const group = job.group ?? "";
  const headers = new Map(message ? headersOf(message) : []);
  const origin = (kind: string) => runs.find((run) => run.origin?.startsWith(kind))?.origin?.slice(kind.length);
  const batch = headers.get("drmq-batch") ?? origin("batch:");
  const [, parentTopic, parent] = /^(.+)\/(\d+:\d+)$/.exec(headers.get("x-drmq-parent") ?? origin("job:") ?? "") ?? [];
  const schedule = headers.get("drmq-schedule");
  const recordedTask = runs.find((run) => run.task)?.task;

  const facts: Record<string, ReactNode> = {
    Task: recordedTask ? <a href={viewLink("task", { topic, group, task: recordedTask })}>{recordedTask}</a> : (taskOf(message?.value) ?? job.task),
    "Celery id": celeryJob(message?.value)?.id,
    Queue: <a href={group ? viewLink("list", { topic, group, state: job.state }) : link("topics", topic)}>{topic}</a>,
    Group: group && <a href={link("groups", group)}>{group}</a>,
    Position: job.job === job.first_job ? job.job : `${job.job}, first ${job.first_job}`,
    "Part of": batch && <a href={batchLink(topic, batch)}>Batch {batch}</a>,
    "Callback of": endedBatch(headers.get("drmq-batch-summary")),
    "Sent by": parentTopic && parent && <a href={jobLink(parentTopic, parent)}>Job {parent} of {parentTopic}</a>,
    Schedule: schedule && <a href={`${link("schedules")}?filter=${encodeURIComponent(schedule)}`}>{schedule}</a>,
    Priority: message?.priority,
    Attempts: count(job.attempts_known ? job.attempts : undefined),
    "Manual retries": job.retries,
    Snoozes: job.snoozes,
    Worker: job.worker,
    Sent: job.sent_at && dateTime(job.sent_at),
    Due: job.due_at && dateTime(job.due_at),
    Started: job.started_at && dateTime(job.started_at),
    Ended: job.ended_at && dateTime(job.ended_at),
    "Exit status": job.exit_status,
  };

  return (
    <dl className="facts">
      {Object.entries(facts)
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}
