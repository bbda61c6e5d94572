// SPDX-License-Identifier: Apache-2.0
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Segments } from "../components/Segments";
import { Stat } from "../components/Stat";
import { count, elapsed, percent } from "../format";
import { useQuery } from "../hooks";
import { listTasks, type Filter } from "../jobs/api";
import { HistoryNotice } from "../jobs/HistoryNotice";
import { viewLink } from "../jobs/links";
import { collectRuns } from "../jobs/runs";
import { RunTable } from "../jobs/RunTable";
import { PERIODS, TaskCharts } from "../jobs/TaskCharts";
import { useFilter } from "../jobs/useFilter";

const SLOWEST = 10;
const CANDIDATES_MAX = 1000;

/** The history is in the order of time, so the histogram supplies a duration that only the slowest runs reach. */
async function loadTask(filter: Filter, signal: AbortSignal) {
  const statistics = await listTasks(filter, signal);
  let [candidates, least] = [0, 0];

  for (const bucket of [...statistics.histogram].reverse()) {
    if (candidates >= SLOWEST || (candidates > 0 && candidates + bucket.count > CANDIDATES_MAX)) break;
    candidates += bucket.count;
    least = Math.floor(bucket.from_ms);
  }
  const { runs, next_cursor } = await collectRuns({ ...filter, min_duration_ms: least, limit: CANDIDATES_MAX }, signal);
  return { statistics, slowest: runs.sort((a, b) => (b.duration_ms ?? 0) - (a.duration_ms ?? 0)).slice(0, SLOWEST), isPartial: !!next_cursor };
}

export function TaskPage() {
  const [chosen, setFilter] = useFilter();
  const filter = { ...chosen, since: chosen.since === "1h" ? "1h" : "24h", until: "" };
  const { data, error } = useQuery(loadTask, filter, 10_000);
  const row = data?.statistics.tasks[0];

  return (
    <>
      <PageHeader title={filter.task} parent={{ title: "Tasks", href: viewLink("tasks", { topic: filter.topic, group: filter.group, since: filter.since }) }}>
        <Segments<string> label="Period" options={PERIODS} value={filter.since} onChange={(since) => setFilter({ since })} />
      </PageHeader>
      <Notice>{error}</Notice>
      <HistoryNotice of={data?.statistics} />
      {!row && !error && <Empty icon="clock" title={data ? "The task has not run in this period" : "Loading"} />}
      {data && row && (
        <>
          <div className="stats">
            <Stat label="Runs" value={count(row.runs)} detail={`in ${row.topic}, by ${row.group}`} />
            <Stat label="Failures" value={count(row.failures)} detail={`${row.failures > 0 && row.failures < row.runs / 100 ? "under 1%" : percent(row.failures / row.runs)} of the runs`} />
            <Stat label="p99 duration" value={elapsed(row.p99_ms)} detail={`p50 ${elapsed(row.p50_ms)}`} />
            <Stat label="Total time" value={elapsed(row.total_ms)} detail={`mean wait ${elapsed(row.mean_wait_ms)}`} />
          </div>
          <TaskCharts statistics={data.statistics} filter={filter} />
          <Card
            title="Slowest runs"
            hint={data.isPartial ? "Only the newest slow runs were compared" : undefined}
            actions={
              <>
                <a className="button" href={viewLink("history", filter)}>All runs</a>
                <a className="button" href={viewLink("list", { ...filter, since: "" })}>Unfinished jobs</a>
              </>
            }
          >
            <RunTable runs={data.slowest} empty={<Empty icon="clock" title="The history no longer has the slowest runs" />} />
          </Card>
        </>
      )}
    </>
  );
}
