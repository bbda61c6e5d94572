// SPDX-License-Identifier: Apache-2.0
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { SearchField } from "../components/SearchField";
import { Segments } from "../components/Segments";
import { Table, type Column } from "../components/Table";
import { count, elapsed } from "../format";
import { useParameter, useQuery } from "../hooks";
import { listTasks, type Queue, type TaskRow } from "./api";
import { HistoryNotice } from "./HistoryNotice";
import { viewLink } from "./links";
import { queueKey } from "./queues";
import { QueueSelect } from "./QueueSelect";
import { TaskCell } from "./TaskCell";
import { PERIODS, TaskCharts } from "./TaskCharts";
import { useFilter } from "./useFilter";

const time = (title: string, field: Extract<keyof TaskRow, `${string}_ms`>): Column<TaskRow> => ({ title, sort: (row) => row[field] ?? -1, cell: (row) => elapsed(row[field]), isNumber: true });

export function TaskList({ queues }: { queues: Queue[] }) {
  const [chosen, setFilter] = useFilter();
  const filter = { ...chosen, task: "", since: chosen.since === "1h" ? "1h" : "24h", until: "" };
  const { data, error } = useQuery(listTasks, filter, 5000);
  const [text, setText] = useParameter("filter");
  const highest = data?.tasks.reduce((most, row) => Math.max(most, row.total_ms ?? 0), 0) ?? 0;
  const scope = ({ topic, group, task }: TaskRow) => ({ topic, group, task: task ?? "", since: filter.since });

  return (
    <>
      <div className="toolbar filters">
        <QueueSelect queues={queues} hasAll value={filter} onChange={setFilter} />
        <Segments<string> label="Period" options={PERIODS} value={filter.since} onChange={(since) => setFilter({ since })} />
      </div>
      <Notice>{error}</Notice>
      <HistoryNotice of={data} />
      <Card title="Tasks" hint="Wait is the mean time from due to started" actions={<SearchField label="Filter" value={text} onChange={setText} />}>
        <Table
          label="Tasks"
          rows={data?.tasks.filter((row) => (row.task ?? "").toLowerCase().includes(text.trim().toLowerCase())) ?? []}
          rowKey={(row) => `${queueKey(row)}/${row.task ?? ""}`}
          minWidth={900}
          descendingBy="Total time"
          empty={!error && <Empty icon="clock" title={data ? `No ${text ? "such " : ""}task has run in this period` : "Loading"} />}
          columns={[
            { title: "Task", sort: (row) => row.task ?? "", cell: (row) => <a href={viewLink(row.task ? "task" : "history", scope(row))}>{row.task ? <TaskCell name={row.task} /> : <i>No task name</i>}</a>, width: "22%" },
            { title: "Queue", sort: queueKey, cell: (row) => <>{row.topic} <small>{row.group}</small></>, width: "12%", isWide: true, wraps: true },
            { title: "Runs", sort: (row) => row.runs, cell: (row) => count(row.runs), isNumber: true },
            { title: "Failures", sort: (row) => row.failures, cell: (row) => (row.failures ? <a className="failed" href={viewLink("history", { ...scope(row), outcome: "failed" })}>{count(row.failures)}</a> : "0"), isNumber: true },
            time("Wait", "mean_wait_ms"),
            time("p50", "p50_ms"),
            time("p99", "p99_ms"),
            { ...time("Longest", "max_ms"), width: "108px" },
            { ...time("Total time", "total_ms"), cell: (row) => <Bar fraction={(row.total_ms ?? 0) / highest} label={elapsed(row.total_ms)} />, width: "16%" },
          ]}
        />
      </Card>
      {!!data?.tasks.length && <TaskCharts statistics={data} filter={filter} />}
    </>
  );
}
