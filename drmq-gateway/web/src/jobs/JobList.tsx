// SPDX-License-Identifier: Apache-2.0
import { useCallback, useState } from "react";
import { listJobs, type JobState } from "../admin-api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { Segments } from "../components/Segments";
import { useParameter, usePoll } from "../hooks";
import { JobEntry } from "./JobEntry";

const STATES: [JobState, string][] = [["ready", "Ready"], ["running", "Running"], ["delayed", "Delayed"], ["retrying", "Retrying"], ["dead", "Dead"]];

export function JobList({ group, topics }: { group: string; topics: [string, ...string[]] }) {
  const [chosenTopic, setTopic] = useParameter("topic");
  const [chosenState, setState] = useParameter("state");
  const topic = topics.find((name) => name === chosenTopic) ?? topics[0];
  const state = STATES.find(([id]) => id === chosenState)?.[0] ?? "ready";
  const view = `${state} ${topic}`;
  const [paging, setPaging] = useState({ view, cursors: [] as string[] });
  const cursors = paging.view === view ? paging.cursors : [];
  const cursor = cursors.at(-1);
  const [result, setResult] = useState("");
  const { data, error, reload } = usePoll(
    useCallback(async (signal: AbortSignal) => ({ view, ...(await listJobs(group, topic, state, cursor, signal)) }), [group, topic, state, view, cursor]),
    3000,
  );
  const page = data?.view === view ? data : undefined;
  const next = page?.next_cursor;

  function onChange(text: string) {
    setResult(text);
    reload();
  }

  return (
    <Card
      title="Jobs"
      actions={
        <>
          <Segments label="State" options={STATES} value={state} onChange={setState} />
          <select aria-label="Topic" value={topic} onChange={(event) => setTopic(event.target.value)}>
            {topics.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
          <button className="button" aria-label="Previous page" disabled={!cursor} onClick={() => setPaging({ view, cursors: cursors.slice(0, -1) })}>
            <Icon name="left" />
          </button>
          <button className="button" aria-label="Next page" disabled={!next || next === cursor} onClick={() => next && setPaging({ view, cursors: [...cursors, next] })}>
            <Icon name="right" />
          </button>
        </>
      }
    >
      <Notice>{error}</Notice>
      <Notice tone="good">{result}</Notice>
      {page?.jobs.length === 0 && <Empty icon="check" title={next || cursor ? "No jobs on this page" : `No ${state} jobs`} />}
      <ul>{page?.jobs.map((job) => <JobEntry key={job.job} group={group} topic={topic} job={job} onChange={onChange} />)}</ul>
    </Card>
  );
}
