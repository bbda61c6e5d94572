// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { DiskBar } from "../cluster/DiskBar";
import { nodeState } from "../cluster/NodeBox";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Chart } from "../components/Chart";
import { Empty } from "../components/Empty";
import { HealthSummary } from "../components/HealthSummary";
import { PageHeader } from "../components/PageHeader";
import { Segments } from "../components/Segments";
import { Stat } from "../components/Stat";
import { Table } from "../components/Table";
import { currentSample, useFeed } from "../feed";
import { byteRate, bytes, color, compact, latency, plural, rate } from "../format";
import { DEFAULT_SPAN_MS, historyGaps, SPANS, useHistory, withHistory } from "../history";
import { link } from "../hooks";
import { Attention } from "../overview/Attention";
import type { Point } from "../telemetry";

const LATENCIES = [
  ["produce_ms", "Produce"],
  ["fetch_ms", "Fetch"],
  ["sync_ms", "Disk sync"],
] as const;

const THROUGHPUTS = [
  ["messages", "Messages"],
  ["bytes", "Bytes"],
] as const;

export function OverviewPage() {
  const feed = useFeed();
  const { cluster, points, now } = feed;
  const [spanMs, setSpan] = useState<number>(DEFAULT_SPAN_MS);
  const [timed, setTimed] = useState<(typeof LATENCIES)[number][0]>("produce_ms");
  const [unit, setUnit] = useState<(typeof THROUGHPUTS)[number][0]>("messages");

  const history = useHistory();
  const gaps = historyGaps(history, now - spanMs);
  const sample = currentSample(feed);
  const point = sample?.point;
  const trend = (value: (p: Point) => number | null) => points.slice(-30).map((p) => value(p) ?? 0);
  const marks = feed.events.filter((event) => event.kind === "leader").map((event) => event.time_ms);
  const axes = { points: withHistory(points, history?.points), now, spanMs, marks };
  const busiest = sample?.topics.slice(0, 5) ?? [];
  const highest = Math.max(...busiest.map((topic) => topic.messages_in));

  return (
    <>
      <PageHeader title="Overview">
        <Segments label="Time span of the graphs" options={SPANS} value={spanMs} onChange={setSpan} />
      </PageHeader>
      <HealthSummary />
      <div className={feed.status === "live" ? "stack" : "stack stale"}>
        <Attention />
        <div className="stats">
          <Stat label="Messages in" value={rate(point?.messages_in)} detail={byteRate(point?.bytes_in)} trend={trend((p) => p.messages_in)} color={color(0)} />
          <Stat label="Messages out" value={rate(point?.messages_out)} detail={byteRate(point?.bytes_out)} trend={trend((p) => p.messages_out)} color={color(1)} />
          <Stat
            label="Produce latency, p99"
            value={latency(point?.produce_ms?.p99)}
            detail={point?.produce_ms ? `median ${latency(point.produce_ms.p50)}` : "no requests"}
            trend={trend((p) => p.produce_ms?.p99 ?? 0)}
            color={color(2)}
          />
          <Stat
            label="Work queue backlog"
            value={point?.group_lag === null ? "unknown" : compact(point?.group_lag)}
            detail={point?.group_lag === null ? "a shard is unavailable" : "messages"}
            trend={points.slice(point?.group_lag === null ? points.length : -30).flatMap((p) => p.group_lag ?? [])}
            color={color(3)}
          />
        </div>
        {gaps && <small>{gaps}</small>}
        <div className="columns">
          <Card title="Throughput" actions={<Segments label="Unit of throughput" options={THROUGHPUTS} value={unit} onChange={setUnit} />}>
            <Chart
              {...axes}
              label="throughput"
              format={unit === "bytes" ? byteRate : rate}
              isBytes={unit === "bytes"}
              series={[
                { name: "In", color: color(0), value: (p) => p[`${unit}_in`] },
                { name: "Out", color: color(1), value: (p) => p[`${unit}_out`] },
              ]}
            />
          </Card>
          <Card title="Latency" actions={<Segments label="Timed operation" options={LATENCIES} value={timed} onChange={setTimed} />}>
            <Chart
              {...axes}
              label="latency percentiles"
              format={latency}
              emptyText="Nothing was timed in this period"
              series={[
                { name: "p99", color: color(2), value: (p) => p[timed]?.p99 },
                { name: "p95", color: color(3), value: (p) => p[timed]?.p95 },
                { name: "p50", color: color(0), value: (p) => p[timed]?.p50 },
              ]}
            />
          </Card>
          <Card title="Disk writes" hint="All replicas">
            <Chart {...axes} label="disk writes" format={byteRate} isBytes series={[{ name: "Written", color: color(4), value: (p) => p.disk_bytes_written }]} />
          </Card>
          <Card title="Disk use" hint="Logs on the nodes that respond">
            <Chart {...axes} label="disk use" format={bytes} isBytes series={[{ name: "Log size", color: color(5), value: (p) => p.log_bytes }]} />
          </Card>
          <Card title="Busiest topics" actions={<a href="#/topics">All topics</a>}>
            <Table
              label="Busiest topics"
              rows={busiest}
              rowKey={(topic) => topic.name}
              empty={<Empty title="No traffic right now" command="seq 100000 | drmq-send numbers" />}
              columns={[
                { title: "Topic", cell: (topic) => <a href={link("topics", topic.name)}>{topic.name}</a> },
                { title: "In", cell: (topic) => <Bar fraction={topic.messages_in / highest} label={rate(topic.messages_in)} />, isNumber: true, width: "42%" },
                { title: "Out", cell: (topic) => rate(topic.messages_out), isNumber: true, width: "20%" },
              ]}
            />
          </Card>
          <Card title="Nodes" actions={<a href="#/cluster">Topology</a>}>
            <Table
              label="Nodes"
              rows={cluster?.nodes ?? []}
              rowKey={(node) => node.id}
              empty={<Empty icon="cluster" title="No node has responded yet" />}
              columns={[
                { title: "Node", cell: (node) => <strong>Node {node.id}</strong> },
                { title: "State", cell: (node) => <Badge tone={nodeState(node).tone}>{nodeState(node).text}</Badge>, width: "22%" },
                { title: "Leads", cell: (node) => plural(cluster?.shards.filter((shard) => shard.leader === node.id).length ?? 0, "shard") },
                { title: "Disk", cell: (node) => <DiskBar details={node.details} />, width: "42%" },
              ]}
            />
          </Card>
        </div>
      </div>
    </>
  );
}
