// SPDX-License-Identifier: Apache-2.0
import { useCallback, useRef, useState } from "react";
import { deleteGroup } from "../admin-api";
import { getGroup, type GroupPartition, type Place } from "../api";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Stat } from "../components/Stat";
import { color, count, plural, sum } from "../format";
import { LagTable } from "../groups/LagTable";
import { LeaseTable } from "../groups/LeaseTable";
import { LimitsCard } from "../groups/LimitsCard";
import { MemberTable } from "../groups/MemberTable";
import { PauseButton } from "../groups/PauseButton";
import { ResetButton } from "../groups/ResetButton";
import { WhyCard } from "../groups/WhyCard";
import { link, usePoll } from "../hooks";
import { viewLink } from "../jobs/links";
import { useDenial } from "../permissions";

const topicsOf = (partitions: GroupPartition[]) => [...new Set(partitions.map((p) => p.topic))];

export function GroupPage({ name }: { name: string }) {
  const lags = useRef<number[]>([]);
  const load = useCallback(
    async (signal: AbortSignal) => {
      const group = await getGroup(name, signal);
      lags.current = [...lags.current, group.lag].slice(-30);
      return { ...group, trend: lags.current };
    },
    [name],
  );
  const { data: group, error, reload } = usePoll(load, 1000);
  const denial = useDenial();
  const [place, setPlace] = useState<Place>();

  const queues = group?.partitions.filter((p) => p.kind === "queue") ?? [];
  const paused = queues.filter((p) => p.paused);
  const [firstQueue] = topicsOf(queues);
  const total = (field: "leased" | "acknowledged" | "redelivered" | "dead") => count(sum(queues, (p) => p[field] ?? 0));

  return (
    <>
      <PageHeader title={name} parent={{ title: "Groups", href: link("groups") }} badge={paused.length > 0 && <Badge tone="warn">paused</Badge>}>
        {queues.some((p) => !denial(["read", "topic", p.topic], ["read", "group", name])) && <a className="button" href={viewLink("list", { group: name })}>Browse jobs</a>}
        <PauseButton group={name} action="Resume" topics={topicsOf(paused)} onDone={reload} />
        <PauseButton group={name} action="Pause" topics={topicsOf(queues.filter((p) => !p.paused))} onDone={reload} />
        <ResetButton group={name} topics={topicsOf(group?.partitions ?? [])} onDone={reload} />
        <DialogButton
          action="Delete group"
          title={`Delete ${name}?`}
          className="button destructive"
          confirmName={name}
          needs={[["manage", "group", name]]}
          onSubmit={() => deleteGroup(name)}
          onDone={() => (location.hash = link("groups"))}
        >
          <p>Its progress is lost, so a new member starts again. Its settings and dead letters stay.</p>
        </DialogButton>
      </PageHeader>
      <Notice>{error}</Notice>
      <Notice tone="warn">{paused[0] && `Delivery of ${topicsOf(paused).join(", ")} is paused: ${paused[0].pause_reason}.`}</Notice>
      {!group && !error && <Empty icon="clock" title="Loading" />}
      {group && (
        <div className={error ? "stack stale" : "stack"}>
          <div className="stats">
            <Stat label="Lag" value={count(group.lag)} detail="messages" trend={group.trend} color={color(3)} />
            <Stat label="Members" value={count(group.workers)} detail={`in ${plural(group.partitions.length, "partition")}`} />
            {firstQueue && (
              <>
                <Stat label="Leased" value={total("leased")} detail="held by members" />
                <Stat label="Acknowledged" value={total("acknowledged")} detail={`${total("redelivered")} redelivered`} />
                <Stat label="Dead-lettered" value={total("dead")} detail="since the group began" />
              </>
            )}
          </div>
          <Card title="Lag by partition">
            <LagTable partitions={group.partitions} />
          </Card>
          {firstQueue && <LimitsCard group={name} />}
          <div className={firstQueue ? "columns" : "stack"}>
            <Card title="Members">
              <MemberTable members={group.members} command={firstQueue && `drmq-recv ${firstQueue} -g ${name}`} />
            </Card>
            {firstQueue && <WhyCard group={name} queues={queues} place={place} onAsk={setPlace} />}
          </div>
          {firstQueue && (
            <Card title="Active leases" hint="The oldest 50 of each partition">
              <LeaseTable group={group} onExplain={({ topic, partition, first_offset }) => setPlace({ topic, partition, offset: first_offset })} />
            </Card>
          )}
        </div>
      )}
    </>
  );
}
