// SPDX-License-Identifier: Apache-2.0
import { setPaused } from "../api";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { SearchField } from "../components/SearchField";
import { Table, type Column } from "../components/Table";
import { compact, count, rate, roughly, sum, UNKNOWN } from "../format";
import { link, useParameter, usePoll, useQuery } from "../hooks";
import { useSeesAll } from "../permissions";
import { listTasks, type JobState } from "./api";
import { viewLink } from "./links";
import { QueueLimits } from "./QueueLimits";
import { isReadable, listQueueTopics, queueKey, STATES, type QueueRow } from "./queues";
import { TaskCharts } from "./TaskCharts";

const RATE_MS = 300_000;
const LAST_HOUR = { topic: "", group: "", task: "", since: "1h", until: "" };

/** Returns the runs per second of each queue that has any, or nothing if the history is off. */
async function loadRates(signal: AbortSignal) {
  const { tasks, step_ms, enabled } = await listTasks({ since: `${RATE_MS / 1000}s` }, signal);
  // The broker widens the period to whole steps.
  const seconds = (RATE_MS + (Date.now() % step_ms)) / 1000;
  const rates = new Map<string, number>();

  for (const row of tasks) rates.set(queueKey(row), (rates.get(queueKey(row)) ?? 0) + row.runs / seconds);
  return enabled ? rates : undefined;
}

function nameCell({ topic, group, awaited, paused, counts }: QueueRow, seesGroups: boolean) {
  const state = STATES.find(([id]) => counts[id])?.[0];
  return (
    <span title={`Topic ${topic}${group && `, group ${group}`}`}>
      <a href={group && isReadable({ topic, group }) ? viewLink("list", { topic, group, state }) : link("topics", topic)}>{topic}</a> {paused && <Badge tone="warn">paused</Badge>} <small>{awaited || (!group && seesGroups) ? "no worker yet" : group || "no group that you may see"}</small>
    </span>
  );
}

function stateColumn([state, title]: [JobState, string]): Column<QueueRow> {
  function cell({ topic, group, counts: { [state]: n } }: QueueRow) {
    const text = n && n >= 1e6 ? compact(n) : count(n);
    if (n && !isReadable({ topic, group })) return text;
    if (!n || !group) return <span className="muted">{text}</span>;
    return <a className={state === "dead" ? "failed" : undefined} href={viewLink(state === "dead" ? "failures" : "list", { topic, group, state })}>{text}</a>;
  }
  return { title, sort: (row) => row.counts[state] ?? -1, cell, isNumber: true, width: "84px" };
}

export function QueueList({ queues, onChange }: { queues: QueueRow[]; onChange: () => void }) {
  const [search, setSearch] = useParameter("filter");
  const seesGroups = useSeesAll("group");
  const rates = usePoll(loadRates, 5000).data;
  const topics = usePoll(listQueueTopics, 10_000).data ?? [];
  const statistics = useQuery(listTasks, LAST_HOUR, 5000).data;
  const joined = new Set(queues.map((queue) => queue.topic));
  const hidden = topics.filter(({ name }) => !joined.has(name)).map(({ name }): QueueRow => ({ topic: name, group: "", members: 0, paused: false, oldest_due_ms: null, counts: {} }));
  const rows = [...queues, ...hidden].filter((row) => queueKey(row).toLowerCase().includes(search.toLowerCase()));
  const rateOf = (row: QueueRow) => rates && (rates.get(queueKey(row)) ?? 0);
  const rateText = (perSecond: number | undefined) => (perSecond && perSecond < 1 ? `${compact(perSecond * 60)}/min` : rate(perSecond));

  function pauseButton({ topic, group, paused }: QueueRow) {
    const action = paused ? "Resume" : "Pause";
    return (
      <DialogButton action={action} title={`${action} ${topic}?`} className="text-button" needs={[["manage", "group", group]]} onSubmit={() => setPaused(group, topic, !paused)} onDone={onChange}>
        <p>{paused ? `The group ${group} receives its jobs again.` : `Running jobs continue. The group ${group} gets no more from this queue until it is resumed.`}</p>
      </DialogButton>
    );
  }

  return (
    <>
      <Card title="Queues" actions={<SearchField label="Filter queues" value={search} onChange={setSearch} />}>
        <Table
          label="Queues"
          rows={rows}
          minWidth={1000}
          rowKey={queueKey}
          empty={search ? <Empty icon="search" title="No queue matches" /> : <Empty icon="jobs" title={seesGroups ? "No queues yet" : "No queue that you may see"} command="drmq-send mail hello; drmq-recv mail -g workers --exec cat" />}
          columns={[
            { title: "Queue", sort: queueKey, cell: (row) => nameCell(row, seesGroups), wraps: true },
            ...STATES.map(stateColumn),
            { title: "Oldest", sort: (row) => row.oldest_due_ms ?? -1, cell: (row) => roughly(row.counts.ready ? row.oldest_due_ms : null), isNumber: true, width: "72px" },
            { title: "Rate", sort: (row) => rateOf(row) ?? -1, cell: (row) => rateText(rateOf(row)), isNumber: true, width: "84px" },
            { title: "Workers", sort: (row) => row.members, cell: (row) => (row.group && !row.awaited ? <a href={link("groups", row.group)}>{count(row.members)}</a> : "0"), isNumber: true, width: "84px" },
            { title: "Limits", cell: (row) => (row.group ? <QueueLimits topic={row.topic} group={row.group} /> : UNKNOWN), width: "14%", isWide: true },
            { title: "Action", cell: (row) => (row.group ? pauseButton(row) : UNKNOWN), width: "84px" },
          ]}
        />
      </Card>
      {statistics && sum(statistics.tasks, (row) => row.runs) > 0 && <TaskCharts statistics={statistics} filter={LAST_HOUR} />}
    </>
  );
}
