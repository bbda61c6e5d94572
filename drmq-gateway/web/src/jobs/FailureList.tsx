// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { ActionButton } from "../components/ActionButton";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { openDialog } from "../components/DialogHost";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { Notice } from "../components/Notice";
import { Pager, usePages } from "../components/Pager";
import { SearchField } from "../components/SearchField";
import { Segments } from "../components/Segments";
import { count, dateTime, plural, sum } from "../format";
import { useParameter, useQuery } from "../hooks";
import type { Change, Queue } from "./api";
import { ErrorLines } from "./ErrorLines";
import { loadFailures, type Failure, type Start } from "./failures";
import { Filters } from "./Filters";
import { JobActions, letterNeeds } from "./JobActions";
import { jobLink, viewLink } from "./links";
import { isChosen, queueKey, STATES, type QueueRow } from "./queues";
import { SweepDialog } from "./SweepDialog";
import { TaskName } from "./TaskName";
import { useFilter } from "./useFilter";

const GROUPS_PER_PAGE = 50;
const TASKS_SHOWN = 3;
/** Each refresh reads every job, so more than this many are refreshed less often. */
const MANY_JOBS = 10_000;

export function FailureList({ queues, onChange }: { queues: QueueRow[]; onChange: () => void }) {
  const [filter, setFilter] = useFilter();
  const [chosenState, setState] = useParameter("state");
  const state = chosenState === "retrying" ? "retrying" : "dead";
  const [typed, setTyped] = useParameter("error");
  const text = typed.trim();
  const [chosenKind, setKind] = useParameter("kind");
  const pages = usePages<{ starts: Start[] | undefined; skip: number }>([filter, state, text, chosenKind]);
  const { starts, skip = 0 } = pages.start ?? {};
  const chosen = queues.filter((queue) => isChosen(queue, filter));
  const paused = chosen.filter((queue) => queue.paused).map(({ topic, group }) => `${topic} (${group})`);
  const intervalMs = sum(chosen, (queue) => queue.counts[state] ?? 0) > MANY_JOBS ? 60_000 : 10_000;
  const { data, error, reload } = useQuery(loadFailures, { ...filter, error: text, kind: chosenKind, state, starts }, intervalMs);
  const [change, setChange] = useState<Change>();
  const options = STATES.slice(-2).reverse().map(([id, title]) => [id, chosen.some((queue) => queue.counts[id] === null) ? title : `${title} ${count(sum(chosen, (queue) => queue.counts[id] ?? 0))}`] as const);
  const rows = data?.rows.slice(skip, skip + GROUPS_PER_PAGE);
  const next = data && data.rows.length > skip + GROUPS_PER_PAGE ? { starts, skip: skip + GROUPS_PER_PAGE } : data?.next.length ? { starts: data.next, skip: 0 } : undefined;

  function changed(result: Change) {
    setChange(result);
    reload();
    onChange();
  }

  function sweepButtons(failures: Queue[], what: string, kind: string, isSmall = false) {
    const affected = [...new Map(failures.map(({ topic, group }) => [queueKey({ topic, group }), { topic, group }])).values()];
    const conditions = Object.entries({ task: filter.task, since: filter.since, until: filter.until, error: text, kind }).filter(([, value]) => value);
    return (["Retry", "Delete"] as const).map((verb) => (
      <ActionButton
        key={verb}
        className={isSmall ? "text-button" : verb === "Delete" ? "button destructive" : "button"}
        needs={affected.flatMap((queue) => letterNeeds(queue, verb === "Delete"))}
        onClick={() => openDialog((onClose) => <SweepDialog sweep={{ verb, queues: affected, filter: Object.fromEntries(conditions) }} onChange={changed} onClose={onClose} />)}
      >
        {verb} {what}
      </ActionButton>
    ));
  }

  function entry({ topic, group, tasks, messages, kind, place, jobs, first_at, last_at }: Failure) {
    const times = [...new Set([first_at, last_at].filter(Boolean).map(dateTime))].join(" to ");
    const top = [...tasks].sort((a, b) => b[1] - a[1]).slice(0, TASKS_SHOWN);
    const id = `${queueKey({ topic, group })}/${kind}`;
    const scope = { ...filter, topic, group, state, error: text };
    // If the list is filtered to one error message, the buttons act only on that message, and not on the others of its kind.
    const selected = chosenKind || kind;
    const [only] = messages.length === 1 && !messages[0]?.varies ? messages : [];
    return (
      <Entry
        key={id}
        id={id}
        name={tasks.size > 1 ? plural(tasks.size, "task") : top[0]?.[0] || "No task name"}
        href={viewLink("list", { ...scope, kind: selected })}
        badge={<Badge tone={state === "dead" ? "bad" : "warn"}>{plural(jobs.length, "job")}</Badge>}
        facts={[`${topic} (${group})`, times && `${state === "dead" ? "died" : "sent"} ${times}`]}
        problem={only && `${only.error ?? "No error was reported."}${place ? `\n  ${place}` : ""}`}
        actions={
          <>
            <a className="button" href={jobLink(topic, jobs[0] ?? "", group)}>{jobs.length > 1 ? "Open one" : "Open"}</a>
            {state === "dead" && sweepButtons([{ topic, group }], jobs.length > 1 ? `all ${count(jobs.length)}` : "", only?.kind ?? selected)}
            {state !== "dead" && <JobActions queue={{ topic, group }} state={state} jobs={jobs} name={plural(jobs.length, "job")} onChange={changed}><ErrorLines messages={messages} /></JobActions>}
          </>
        }
      >
        {!only && (
          <ErrorLines
            messages={messages}
            linkOf={(part) => viewLink(messages.length > 1 ? "failures" : "list", { ...scope, kind: part })}
            actionsOf={(part, n) => state === "dead" && messages.length > 1 && sweepButtons([{ topic, group }], count(n), part, true)}
          />
        )}
        {!only && place && <small>Raised in <bdi>{place}</bdi></small>}
        {tasks.size > 1 && top.map(([task, n]) => (
          <div key={task} className="entry-line">
            {task ? <button className="text-button" onClick={() => setFilter({ task })}><TaskName name={task} /></button> : <i>No task name</i>}
            <small>{plural(n, "job")}</small>
          </div>
        ))}
        {tasks.size > top.length && <small>and {plural(tasks.size - top.length, "other task")}</small>}
      </Entry>
    );
  }

  return (
    <Card title="Failures" hint="Grouped by the kind of error" actions={<Segments label="State" options={options} value={state} onChange={setState} />}>
      <Filters queues={queues} hasAll filter={filter} rows={data?.rows.flatMap((row) => [...row.tasks.keys()].map((task) => ({ task })))} onChange={setFilter}>
        <SearchField label="Text in the error" value={typed} onChange={setTyped} />
        {chosenKind && <button className="button" onClick={() => setKind("")}>Show all errors</button>}
        <Pager pages={pages} next={next} />
      </Filters>
      {state === "dead" && !!data?.rows.length && (
        <div className="toolbar filters">
          {sweepButtons([...data.rows, ...data.next], "all that match", chosenKind)}
          <small>{plural(sum(data.rows, (row) => row.count), "job")}{data.next.length > 0 && " and more"}</small>
        </div>
      )}
      <Notice tone="warn">{paused.length > 0 && `Paused: ${paused.join(", ")}. Retried jobs wait until you choose Resume in Queues.`}</Notice>
      <Notice>{error ?? data?.problem}</Notice>
      <Notice tone={change?.isComplete ? "good" : "warn"}>{change?.text}</Notice>
      <Notice tone="warn">{!!data?.next.length && `There are too many ${state} jobs to group at once. Later pages have the rest.`}</Notice>
      {!data && !error && <Empty icon="clock" title="Loading" />}
      {rows?.length === 0 && !data?.problem && <Empty icon="check" title={next || pages.start ? "No jobs on this page" : `No ${state} jobs${filter.task || filter.since || text || chosenKind ? " match" : ""}`} />}
      <ul>{rows?.map(entry)}</ul>
    </Card>
  );
}
