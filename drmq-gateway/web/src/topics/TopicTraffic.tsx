// SPDX-License-Identifier: Apache-2.0
import { useMemo } from "react";
import type { Usage } from "../api";
import { Card } from "../components/Card";
import { Chart } from "../components/Chart";
import { Stat } from "../components/Stat";
import { currentSample, useFeed } from "../feed";
import { byteRate, bytes, color, count, plural, rate } from "../format";
import { trafficIn } from "./traffic";

const SPAN_SECONDS = 60;

export function TopicTraffic({ usage }: { usage: Usage }) {
  const feed = useFeed();
  const { name } = usage;
  const points = useMemo(() => feed.samples.slice(-SPAN_SECONDS).map((sample) => ({ time_ms: sample.point.time_ms, ...trafficIn(sample)(name) })), [feed.samples, name]);
  const current = trafficIn(currentSample(feed))(name);

  return (
    <div className="columns">
      <div className="stats square">
        <Stat label="Messages in" value={rate(current?.messages_in)} detail={byteRate(current?.bytes_in)} />
        <Stat label="Messages out" value={rate(current?.messages_out)} detail={byteRate(current?.bytes_out)} />
        <Stat label="Messages stored" value={count(usage.live_messages)} detail={`in ${plural(usage.num_partitions, "partition")}`} />
        <Stat label="Size" value={bytes(usage.live_bytes)} detail="of one replica" />
      </div>
      <Card title="Throughput">
        <Chart
          label="this topic's throughput"
          points={points}
          now={feed.now}
          spanMs={SPAN_SECONDS * 1000}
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
