// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { BalanceCard } from "../cluster/BalanceCard";
import { EventList } from "../cluster/EventList";
import { SHARDS_MAX } from "../cluster/layout";
import { LeaderTimeline } from "../cluster/LeaderTimeline";
import { NodeTable } from "../cluster/NodeTable";
import { ReplicaTable } from "../cluster/ReplicaTable";
import { Topology } from "../cluster/Topology";
import { Card } from "../components/Card";
import { HealthSummary } from "../components/HealthSummary";
import { PageHeader } from "../components/PageHeader";
import { currentSample, useFeed } from "../feed";

export function ClusterPage() {
  const feed = useFeed();
  const { cluster, events, now } = feed;
  const [selected, setSelected] = useState("");
  const shards = cluster?.shards.filter((shard) => selected === "" || String(shard.id) === selected) ?? [];
  const drawn = shards.slice(0, SHARDS_MAX);

  return (
    <>
      <PageHeader title="Cluster">
        <select aria-label="Shards to show" value={selected} onChange={(e) => setSelected(e.target.value)}>
          <option value="">All shards</option>
          {cluster?.shards.map((shard) => (
            <option key={shard.id} value={shard.id}>
              Shard {shard.id}
            </option>
          ))}
        </select>
      </PageHeader>
      <HealthSummary />
      {cluster && (
        <div className={feed.status === "live" ? "stack" : "stack stale"}>
          <div className="columns wide-narrow">
            <Card
              title="Topology"
              hint={
                drawn.length < shards.length
                  ? `The first ${drawn.length} of ${shards.length} shards. Select a shard to see another.`
                  : "A crown marks a shard's leader, which replicates it to the other nodes."
              }
            >
              <Topology cluster={cluster} shards={drawn} events={events} sample={currentSample(feed)} />
              <LeaderTimeline shards={drawn} events={events} now={now} />
            </Card>
            <Card title="Recent events">
              <div className="fill">
                <EventList events={events} now={now} />
              </div>
            </Card>
          </div>
          <BalanceCard />
          <Card title="Nodes">
            <NodeTable cluster={cluster} sample={currentSample(feed)} />
          </Card>
          <Card title="Replica lag" hint="As each shard's leader sees it">
            <ReplicaTable shards={shards} />
          </Card>
        </div>
      )}
    </>
  );
}
