// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { Notice } from "../components/Notice";
import { Pager, usePages } from "../components/Pager";
import { Segments } from "../components/Segments";
import { count, dateTime, plural, sum } from "../format";
import { useParameter, useQuery } from "../hooks";
import { listFailures, type Change, type FailureGroup, type JobQuery, type Queue } from "./api";
import { Filters } from "./Filters";
import { JobActions } from "./JobActions";
import { jobLink, viewLink } from "./links";
import { fromEach, isChosen, listQueues, queueKey, STATES, type QueueRow } from "./queues";
import { useFilter } from "./useFilter";

type Start = Queue & { cursor?: string };

const GROUPS_PER_PAGE = 50;

async function loadFailures({ starts, ...query }: JobQuery & { starts: Start[] | undefined }, signal: AbortSignal) {
  const queues: Start[] = starts ?? (await listQueues(signal)).queues.filter((queue) => isChosen(queue, query) && queue.counts[query.state] !== 0);
  const next: Start[] = [];
  const { rows, problem } = await fromEach(queues, async ({ topic, group, cursor }) => {
    const { failures, next_cursor } = await listFailures({ ...query, topic, group, cursor }, signal);
    if (next_cursor) next.push({ topic, group, cursor: next_cursor });
    return failures.map((failure) => ({ ...failure, topic, group }));
  });
  return { rows: rows.sort((a, b) => b.count - a.count), problem, next };
}

export function FailureList({ queues, onChange }: { queues: QueueRow[]; onChange: () => void }) {
  const [filter, setFilter] = useFilter();
  const [chosenState, setState] = useParameter("state");
  const state = chosenState === "retrying" ? "retrying" : "dead";
  const pages = usePages<{ starts: Start[] | undefined; skip: number }>([filter, state]);
  const { starts, skip = 0 } = pages.start ?? {};
  const { data, error, reload } = useQuery(loadFailures, { ...filter, state, starts }, 10_000);
  const [change, setChange] = useState<Change>();
  const chosen = queues.filter((queue) => isChosen(queue, filter));
  const options = STATES.slice(-2).reverse().map(([id, title]) => [id, chosen.some((queue) => queue.counts[id] === null) ? title : `${title} ${count(sum(chosen, (queue) => queue.counts[id] ?? 0))}`] as const);
  const rows = data?.rows.slice(skip, skip + GROUPS_PER_PAGE);
  const next = data && data.rows.length > skip + GROUPS_PER_PAGE ? { starts, skip: skip + GROUPS_PER_PAGE } : data?.next.length ? { starts: data.next, skip: 0 } : undefined;

  function changed(result: Change) {
    setChange(result);
    reload();
    onChange();
  }

  function entry({ topic, group, task, error, jobs, first_at, last_at }: FailureGroup & Queue) {
    const times = [...new Set([first_at, last_at].filter(Boolean).map(dateTime))].join(" to ");
    return (
      <Entry
        key={JSON.stringify([queueKey({ topic, group }), task, error?.replace(/\d+/g, "0")])}
        name={task ?? "No task name"}
        href={viewLink("list", { ...filter, topic, group, state, task: task ?? "" })}
        badge={<Badge tone={state === "dead" ? "bad" : "warn"}>{plural(jobs.length, "job")}</Badge>}
        facts={[`${topic} (${group})`, times && `${state === "dead" ? "died" : "sent"} ${times}`]}
        problem={error ?? "No error was reported."}
        actions={
          <>
            <a className="button" href={jobLink(topic, jobs[0] ?? "", group)}>{jobs.length > 1 ? "Open one" : "Open"}</a>
            <JobActions queue={{ topic, group }} state={state} jobs={jobs} name={plural(jobs.length, "job")} onChange={changed} />
          </>
        }
      />
    );
  }

  return (
    <Card title="Failures" hint="Grouped by task and error" actions={<Segments label="State" options={options} value={state} onChange={setState} />}>
      <Filters queues={queues} hasAll filter={filter} rows={data?.rows} onChange={setFilter}>
        <Pager pages={pages} next={next} />
      </Filters>
      <Notice>{error ?? data?.problem}</Notice>
      <Notice tone={change?.isComplete ? "good" : "warn"}>{change?.text}</Notice>
      <Notice tone="warn">{!!data?.next.length && `There are too many ${state} jobs to group at once. Later pages have the rest.`}</Notice>
      {!data && !error && <Empty icon="clock" title="Loading" />}
      {rows?.length === 0 && !data?.problem && <Empty icon="check" title={next || pages.start ? "No jobs on this page" : `No ${state} jobs${filter.task || filter.since ? " match" : ""}`} />}
      <ul>{rows?.map(entry)}</ul>
    </Card>
  );
}
