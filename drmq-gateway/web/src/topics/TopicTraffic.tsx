// SPDX-License-Identifier: Apache-2.0
import { useMemo, useState } from "react";
import type { Usage } from "../api";
import { Card } from "../components/Card";
import { Chart } from "../components/Chart";
import { Segments } from "../components/Segments";
import { Stat } from "../components/Stat";
import { currentSample, useFeed } from "../feed";
import { byteRate, bytes, color, count, plural, rate } from "../format";
import { DEFAULT_SPAN_MS, historyGaps, SPANS, useHistory, withHistory } from "../history";
import type { Point } from "../telemetry";
import { trafficIn } from "./traffic";

type TrafficPoint = Pick<Point, "time_ms" | "span_ms"> & Partial<Pick<Point, "messages_in" | "messages_out">>;

export function TopicTraffic({ usage }: { usage: Usage }) {
  const feed = useFeed();
  const { name } = usage;
  const [spanMs, setSpan] = useState<number>(DEFAULT_SPAN_MS);
  const history = useHistory(name);
  const points = useMemo(() => feed.samples.map((sample) => ({ time_ms: sample.point.time_ms, ...trafficIn(sample)(name) })), [feed.samples, name]);
  const current = trafficIn(currentSample(feed))(name);

  return (
    <div className="columns">
      <div className="stats square">
        <Stat label="Messages in" value={rate(current?.messages_in)} detail={byteRate(current?.bytes_in)} />
        <Stat label="Messages out" value={rate(current?.messages_out)} detail={byteRate(current?.bytes_out)} />
        <Stat label="Messages stored" value={count(usage.live_messages)} detail={`in ${plural(usage.num_partitions, "partition")}`} />
        <Stat label="Size" value={bytes(usage.live_bytes)} detail="of one replica" />
      </div>
      <Card title="Throughput" hint={historyGaps(history, feed.now - spanMs)} actions={<Segments label="Time span of the graph" options={SPANS} value={spanMs} onChange={setSpan} />}>
        <Chart
          label="this topic's throughput"
          points={withHistory<TrafficPoint>(points, history?.points)}
          now={feed.now}
          spanMs={spanMs}
          height={120}
          format={rate}
          series={[
            { name: "In", color: color(0), value: (p) => p.messages_in },
            { name: "Out", color: color(1), value: (p) => p.messages_out },
          ]}
        />
      </Card>
    </div>
  );
}
