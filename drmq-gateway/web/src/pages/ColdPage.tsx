// SPDX-License-Identifier: Apache-2.0
import { flushCold, getCold, type Cold } from "../admin-api";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Stat } from "../components/Stat";
import { Table, type Column } from "../components/Table";
import { bytes, duration, plural, UNKNOWN } from "../format";
import { link, usePoll } from "../hooks";

const COLUMNS: Column<Cold["topics"][number]>[] = [
  { title: "Topic", cell: (t) => <a href={link("topics", t.topic)}>{t.topic}</a>, sort: (t) => t.topic },
  { title: "Local", cell: (t) => bytes(t.local_bytes), sort: (t) => t.local_bytes, isNumber: true },
  { title: "Cold", cell: (t) => bytes(t.cold_bytes), sort: (t) => t.cold_bytes, isNumber: true },
  { title: "To upload", cell: (t) => bytes(t.pending_bytes), sort: (t) => t.pending_bytes, isNumber: true },
];
const TONES = { off: "neutral", ok: "good", flushing: "info", failing: "bad" } as const;

export function ColdPage() {
  const { data: cold, error, reload } = usePoll(getCold, 3000);
  // Only leaders report the figures of topics.
  const isPartial = cold?.shards.some((shard) => shard.leader === null);

  return (
    <>
      <PageHeader title="Cold storage" badge={cold && <Badge tone={TONES[cold.state]}>{cold.state}</Badge>}>
        {!!cold?.topics.length && (
          <DialogButton action="Flush" title="Upload and evict now?" needs={["admin"]} onSubmit={flushCold} onDone={reload}>
            <p>The messages of these topics move to the bucket, which frees local space and makes reading them slower.</p>
          </DialogButton>
        )}
      </PageHeader>
      <Notice>{error ?? cold?.failure}</Notice>
      {cold?.state === "off" && <Empty title="No bucket is configured">Set cold.url in drmq.conf(5) to keep old messages in an object store.</Empty>}
      {cold && cold.state !== "off" && (
        <div className={error ? "stack stale" : "stack"}>
          <div className="stats">
            <Stat label="Local" value={bytes(cold.local_bytes)} detail="all topics, on disk" />
            <Stat label="Cold" value={bytes(cold.cold_bytes)} detail={`in ${plural(cold.objects, "object")}`} />
            <Stat label="To upload" value={bytes(cold.pending_bytes)} />
            <Stat label="Upload lag" value={duration(cold.upload_lag_ms)} />
          </div>
          <Card title="Topics" hint={cold.url ?? undefined}>
            <Table label="Topics" columns={isPartial ? COLUMNS.map((column) => (column.isNumber ? { ...column, cell: () => UNKNOWN } : column)) : COLUMNS} rows={cold.topics} rowKey={(t) => t.topic} empty={<Empty title="No topic has a local retention" command="drmqctl topics alter events --local-retention 1d" />} />
          </Card>
        </div>
      )}
    </>
  );
}
