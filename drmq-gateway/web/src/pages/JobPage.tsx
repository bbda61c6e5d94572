// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { dateTime, elapsed } from "../format";
import { link, useParameter, useQuery } from "../hooks";
import { findJob, getResult, type Change, type Run } from "../jobs/api";
import { GoneArguments } from "../jobs/GoneArguments";
import { HistoryNotice } from "../jobs/HistoryNotice";
import { JobActions } from "../jobs/JobActions";
import { JobFacts } from "../jobs/JobFacts";
import { JobProgress } from "../jobs/JobProgress";
import { journalOf } from "../jobs/journal";
import { loadMessage } from "../jobs/message";
import { attemptName, collectRuns } from "../jobs/runs";
import { StateBadge } from "../jobs/StateBadge";
import { bytesText, indentJson } from "../topics/content";
import { MessageDetails } from "../topics/MessageDetails";

const ATTEMPTS_MAX = 100;

function attempt(run: Run, i: number) {
  return (
    <Entry
      key={i}
      name={attemptName(run, "Attempt ")}
      badge={<StateBadge state={run.outcome} />}
      facts={[
        run.job !== run.first_job && `retried as ${run.job}`,
        run.wait_ms !== null && `waited ${elapsed(run.wait_ms)}`,
        run.duration_ms !== null && `ran for ${elapsed(run.duration_ms)}`,
        run.worker && `worker ${run.worker}`,
        !!run.exit_status && `exit status ${run.exit_status}`,
      ]}
      problem={run.error}
      actions={<small>{dateTime(run.ended_at)}</small>}
    />
  );
}

/** `name` is the job's id or one of its positions. */
export function JobPage({ topic, name }: { topic: string; name: string }) {
  const [chosenGroup] = useParameter("group");
  const [change, setChange] = useState<Change>();
  const { data: job, error, reload } = useQuery(findJob, { topic, group: chosenGroup, job: name }, 2000);
  const queue = { topic, group: job?.group ?? chosenGroup };
  const history = useQuery(collectRuns, job && { ...queue, job: job.job, limit: ATTEMPTS_MAX }, 3000);
  const message = useQuery(loadMessage, job && { ...queue, job: job.job }, Infinity);
  const result = useQuery(getResult, job?.has_result ? { topic, job: job.job } : undefined, Infinity);
  const runs = history.data?.runs ?? [];
  const journal = job && journalOf(topic, job, runs);
  const title = job?.id ?? runs[0]?.id ?? name;
  const isLetterDeleted = job?.state === "dead" && !job.has_dead_letter;

  function changed(done: Change) {
    setChange(done);
    reload();
  }

  return (
    <>
      <PageHeader title={title} parent={{ title: "Jobs", href: link("jobs") }} badge={job && <StateBadge state={job.state} />}>
        {job && !isLetterDeleted && <JobActions queue={queue} state={job.state} jobs={[job.job]} name={`Job ${title}`} onChange={changed} />}
      </PageHeader>
      <Notice>{error}</Notice>
      <Notice tone={change?.isComplete ? "good" : "warn"}>{change?.text}</Notice>
      <Notice tone="warn">{isLetterDeleted && !change && "Its dead letter was deleted, so the job cannot be retried."}</Notice>
      {!job && !error && <Empty icon="clock" title="Loading" />}
      {job && (
        <div className={`columns wide-narrow job${error ? " stale" : ""}`}>
          <div className="stack">
            {job.progress && (
              <Card title="Progress">
                <div className="card-body">
                  <JobProgress text={job.progress} />
                </div>
              </Card>
            )}
            {job.error && (
              <Card title="Last error">
                <div className="message-body">
                  <pre className="bad" tabIndex={0}>{job.error}</pre>
                </div>
              </Card>
            )}
            {journal && (
              <Card title="Journal" hint={`Run this on ${journal.machine}`}>
                <div className="message-body">
                  <pre tabIndex={0}>{journal.command}</pre>
                </div>
              </Card>
            )}
            {job.has_result && (
              <Card title="Result">
                <Notice>{result.error}</Notice>
                <div className="message-body">{result.data && <pre tabIndex={0}>{indentJson(bytesText(result.data.value ?? result.data.error ?? "")) || "(empty)"}</pre>}</div>
              </Card>
            )}
            <Card title="Arguments">
              <Notice>{message.error}</Notice>
              {message.data && <MessageDetails key={`${message.data.topic} ${message.data.offset}`} preview={message.data} failure={undefined} isJob />}
              {message.data === null && <GoneArguments topic={topic} state={job.state} />}
            </Card>
            <Card title="Attempts" hint={history.data?.next_cursor ? `The newest ${runs.length}` : runs.length > 1 ? "Newest first" : undefined}>
              <Notice>{history.error}</Notice>
              <HistoryNotice of={history.data} />
              {history.data && runs.length === 0 && <p className="card-body muted">The history has no finished attempt of this job.</p>}
              <ul>{runs.map(attempt)}</ul>
            </Card>
          </div>
          <Card title="Details">
            <div className="card-body">
              <JobFacts topic={topic} job={job} runs={runs} message={message.data} />
            </div>
          </Card>
        </div>
      )}
    </>
  );
}
