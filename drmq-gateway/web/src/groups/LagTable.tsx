// SPDX-License-Identifier: Apache-2.0
import type { GroupPartition } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Empty } from "../components/Empty";
import { Table } from "../components/Table";
import { count } from "../format";
import { link } from "../hooks";

const COUNTS = [
  ["Offset", "offset"],
  ["End", "end_offset"],
  ["Leased", "leased"],
  ["Delayed", "delayed"],
  ["Redelivered", "redelivered"],
  ["Dead", "dead"],
] as const;

export function LagTable({ partitions }: { partitions: GroupPartition[] }) {
  const highest = partitions.reduce((most, p) => Math.max(most, p.lag), 0);

  return (
    <Table<GroupPartition>
      label="Partitions"
      rows={partitions}
      rowKey={(p) => `${p.topic}/${p.partition}`}
      empty={<Empty title="The group has not committed an offset yet" />}
      columns={[
        {
          title: "Topic",
          sort: (p) => p.topic,
          cell: (p) => (
            <>
              <a href={link("topics", p.topic)}>{p.topic}</a> {p.paused && <Badge tone="warn">paused</Badge>}
            </>
          ),
          width: "22%",
          wraps: true,
        },
        { title: "Partition", sort: (p) => p.partition, cell: (p) => p.partition, isNumber: true },
        ...COUNTS.filter(([, field]) => partitions.some((p) => p[field] !== undefined)).map(([title, field]) => ({
          title,
          sort: (p: GroupPartition) => p[field] ?? -1,
          cell: (p: GroupPartition) => count(p[field]),
          isNumber: true,
          width: field === "redelivered" ? "112px" : undefined,
        })),
        { title: "Lag", sort: (p) => p.lag, cell: (p) => <Bar fraction={p.lag / highest} label={count(p.lag)} />, isNumber: true, width: "18%" },
      ]}
    />
  );
}
