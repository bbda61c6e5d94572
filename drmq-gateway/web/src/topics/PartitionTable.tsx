// SPDX-License-Identifier: Apache-2.0
import type { Partition, Usage } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Table } from "../components/Table";
import { bytes, count } from "../format";

export function PartitionTable({ partitions, usage }: { partitions: Partition[]; usage: Usage }) {
  const rows = partitions.map((p) => ({ ...p, ...usage.partitions[p.partition] }));
  const largest = rows.reduce((most, p) => Math.max(most, p.live_bytes ?? 0), 0);

  return (
    <Table
      label="Partitions"
      rows={rows}
      rowKey={(p) => p.partition}
      columns={[
        { title: "Partition", sort: (p) => p.partition, cell: (p) => <strong>{p.partition}</strong> },
        { title: "Shard", sort: (p) => p.shard, cell: (p) => p.shard },
        { title: "Leader", cell: (p) => (p.leader === null ? <Badge tone="bad">none</Badge> : `Node ${p.leader}`) },
        {
          title: "In sync",
          cell: (p) => (
            <Badge tone={p.in_sync.length < p.replicas.length ? "warn" : "good"}>
              {p.in_sync.length} of {p.replicas.length}
            </Badge>
          ),
        },
        { title: "First offset", cell: (p) => count(p.first_offset), isNumber: true },
        { title: "Next offset", sort: (p) => p.next_offset, cell: (p) => count(p.next_offset), isNumber: true },
        { title: "Messages", sort: (p) => p.live_messages ?? -1, cell: (p) => count(p.live_messages), isNumber: true },
        { title: "Size", sort: (p) => p.live_bytes ?? -1, cell: (p) => <Bar fraction={(p.live_bytes ?? 0) / largest} label={bytes(p.live_bytes)} />, isNumber: true, width: "20%" },
      ]}
    />
  );
}
