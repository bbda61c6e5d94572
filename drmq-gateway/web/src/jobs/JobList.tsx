// SPDX-License-Identifier: Apache-2.0
import { useCallback, useState } from "react";
import { listJobs, type JobState } from "../admin-api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { SearchField } from "../components/SearchField";
import { Segments } from "../components/Segments";
import { count } from "../format";
import { useParameter, usePoll } from "../hooks";
import { JobEntry } from "./JobEntry";
import { searchJobs } from "./search";
import { useJobCounts } from "./useJobCounts";

const STATES: [JobState, string][] = [["ready", "Ready"], ["running", "Running"], ["delayed", "Delayed"], ["retrying", "Retrying"], ["dead", "Dead"]];

export function JobList({ group, topics }: { group: string; topics: [string, ...string[]] }) {
  const [chosenTopic, setTopic] = useParameter("topic");
  const [chosenState, setState] = useParameter("state");
  const topic = topics.find((name) => name === chosenTopic) ?? topics[0];
  const state = STATES.find(([id]) => id === chosenState)?.[0] ?? "ready";
  const [typed, setTyped] = useState("");
  const search = typed.trim();
  const { counts, reloadCounts } = useJobCounts(group, topic);
  const options = STATES.map(([id, title]) => [id, typeof counts[id] === "number" ? `${title} ${count(counts[id])}` : title] as const);
  const view = `${state} ${topic} ${search}`;
  const [paging, setPaging] = useState({ view, cursors: [] as string[] });
  const cursors = paging.view === view ? paging.cursors : [];
  const cursor = cursors.at(-1);
  const [result, setResult] = useState("");
  const { data, error, reload } = usePoll(
    useCallback(
      async (signal: AbortSignal) => ({ view, isTruncated: false, ...(await (search ? searchJobs(group, topic, state, cursor, signal, search) : listJobs(group, topic, state, cursor, signal))) }),
      [group, topic, state, view, cursor, search],
    ),
    search ? 30_000 : 3000,
  );
  const page = data?.view === view ? data : undefined;
  const next = page?.next_cursor;

  function onChange(text: string) {
    setResult(text);
    reload();
    reloadCounts();
  }

  return (
    <Card
      title="Jobs"
      actions={
        <>
          <Segments label="State" options={options} value={state} onChange={setState} />
          <SearchField label="Search jobs" value={typed} onChange={setTyped} />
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
      <Notice tone="warn">{page?.isTruncated ? "Only the first 256 bytes of long jobs were searched. The page of the topic searches whole messages." : undefined}</Notice>
      {page?.jobs.length === 0 && <Empty icon="check" title={next || cursor ? "No jobs on this page" : `No ${state} jobs${search && " match"}`} />}
      <ul>{page?.jobs.map((job) => <JobEntry key={job.job} group={group} topic={topic} job={job} onChange={onChange} />)}</ul>
    </Card>
  );
}
