// SPDX-License-Identifier: Apache-2.0
import { BarChart, type ChartBar } from "../components/BarChart";
import { Card } from "../components/Card";
import { clock, color, compact, elapsed, sum } from "../format";
import type { Filter, Statistics } from "./api";
import { viewLink } from "./links";

export const PERIODS = [["1h", "Last hour"], ["24h", "Last 24 hours"]] as const;

const minute = (ms: number) => clock(ms).slice(0, 5);
const timeUnit = (highest: number) => [3_600_000, 60_000].find((unit) => highest > 2 * unit) ?? 0.001;

/** The response leaves out empty buckets. There are four buckets for each doubling, so the gaps can be restored. */
function histogramBars(histogram: Statistics["histogram"]): ChartBar[] {
  const bar = (from: number, to: number, n: number) => ({ tick: from < 60_000 ? elapsed(Number(from.toPrecision(2))) : `${compact(from / 60_000)} min`, title: `${elapsed(from)} to ${elapsed(to)}`, values: [n] });

  return histogram.flatMap(({ from_ms, to_ms, count }, i) => {
    const end = histogram[i + 1]?.from_ms ?? to_ms * 2;
    const missing = to_ms > 0 ? Math.round(4 * Math.log2(end / to_ms)) : 0;
    const edge = (k: number) => to_ms * (end / to_ms) ** (k / missing);
    return [bar(from_ms, to_ms, count), ...Array.from({ length: missing }, (_, k) => bar(edge(k), edge(k + 1), 0))];
  });
}

export function TaskCharts({ statistics: { series, step_ms, histogram, tasks }, filter }: { statistics: Statistics; filter: Filter }) {
  const points = new Map(series.map((point) => [point.time, point]));
  const steps = Math.ceil(((filter.since === "1h" ? 1 : 24) * 3_600_000) / step_ms);
  // eslint-disable-next-line react-hooks/purity -- the chart ends at the present, and each refresh of the statistics renders it again
  const last = Math.max(Math.floor(Date.now() / step_ms) * step_ms, ...points.keys());
  const timed = sum(histogram, (bucket) => bucket.count);

  const bars = (values: (point: Statistics["series"][number] | undefined) => (number | null)[], linksSlowRuns = false) =>
    Array.from({ length: steps + 1 }, (_, i): ChartBar => {
      const time = last - (steps - i) * step_ms;
      const min_ms = linksSlowRuns ? Math.floor((points.get(time)?.max_ms ?? 0) / 2) : 0;
      const href = points.has(time) ? viewLink("history", { ...filter, since: String(time), until: String(time + step_ms - 1), min_ms }) : undefined;
      return { tick: minute(time), title: `${minute(time)} to ${minute(time + step_ms)}`, values: values(points.get(time)), href };
    });

  return (
    <div className="columns three">
      <Card title="Runs" hint={`per ${elapsed(step_ms)}`}>
        <BarChart
          label="Graph of runs"
          format={compact}
          series={[
            { name: "All", color: color(0), overall: sum(tasks, (row) => row.runs) },
            { name: "Failed", color: "var(--bad)", overall: sum(tasks, (row) => row.failures) },
          ]}
          bars={bars((point) => [point?.runs ?? 0, point?.failures ?? 0])}
        />
      </Card>
      <Card title="Duration">
        <BarChart
          label="Graph of durations"
          format={elapsed}
          unitOf={timeUnit}
          series={[
            { name: "Longest", color: color(3), overall: timed ? Math.max(...series.map((point) => point.max_ms ?? 0)) : null },
            { name: "Mean", color: color(1), overall: timed ? sum(tasks, (row) => row.total_ms ?? 0) / timed : null },
          ]}
          bars={bars((point) => [point?.max_ms ?? null, point?.mean_ms ?? null], true)}
        />
      </Card>
      <Card title="Runs by duration">
        <BarChart label="Histogram of durations" format={compact} series={[{ name: "Runs", color: color(4), overall: timed }]} bars={histogramBars(histogram)} />
      </Card>
    </div>
  );
}
