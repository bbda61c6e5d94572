// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import type { GroupRow } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Table } from "../components/Table";
import { count } from "../format";
import { link } from "../hooks";

const KINDS = { queue: "Work queue", ordered: "Ordered", offsets: "Offsets only" };

function stateOf(row: GroupRow) {
  if (row.paused) return { text: "paused", tone: "warn" } as const;
  if (row.members > 0) return { text: "active", tone: "good" } as const;
  // A standalone consumer is not a member, so the broker cannot tell whether it is running.
  return { text: row.kind === "queue" ? "no members" : "standalone", tone: "neutral" } as const;
}

export function GroupTable({ rows, empty, isTall }: { rows: GroupRow[]; empty: ReactNode; isTall?: boolean }) {
  const highest = rows.reduce((most, row) => Math.max(most, row.lag ?? 0), 0);

  return (
    <Table
      label="Groups"
      rows={rows}
      rowKey={(row) => `${row.group}/${row.topic}`}
      empty={empty}
      isTall={isTall}
      minWidth={900}
      columns={[
        { title: "Group", sort: (row) => row.group, cell: (row) => <a href={link("groups", row.group)}>{row.group}</a>, wraps: true },
        { title: "Topic", sort: (row) => row.topic, cell: (row) => <a href={link("topics", row.topic)}>{row.topic}</a>, wraps: true, isWide: true },
        { title: "Kind", sort: (row) => row.kind, cell: (row) => KINDS[row.kind], width: "116px" },
        { title: "State", sort: (row) => stateOf(row).text, cell: (row) => <Badge tone={stateOf(row).tone}>{stateOf(row).text}</Badge>, width: "122px" },
        { title: "Members", sort: (row) => row.members, cell: (row) => count(row.kind === "offsets" ? null : row.members), isNumber: true, width: "90px" },
        { title: "Leased", sort: (row) => row.leased ?? -1, cell: (row) => count(row.leased), isNumber: true, width: "76px" },
        { title: "Dead", sort: (row) => row.dead ?? -1, cell: (row) => count(row.dead), isNumber: true, width: "76px" },
        { title: "Lag", sort: (row) => row.lag ?? -1, cell: (row) => (row.lag === null ? "unknown" : <Bar fraction={row.lag / highest} label={count(row.lag)} />), isNumber: true, width: "170px" },
      ]}
    />
  );
}
