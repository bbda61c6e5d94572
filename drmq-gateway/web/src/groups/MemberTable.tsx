// SPDX-License-Identifier: Apache-2.0
import type { Member } from "../api";
import { Badge } from "../components/Badge";
import { Empty } from "../components/Empty";
import { Table } from "../components/Table";
import { duration, plural } from "../format";

function holdings(member: Member): string {
  if (member.kind === "queue") return plural(member.leased ?? 0, "message");
  return member.assignment?.map(({ topic, partition }) => `${topic}/${partition}`).join(", ") || "no partition";
}

function state(member: Member) {
  if (member.kind === "ordered") return <Badge tone="good">session {duration(member.session_left_ms)}</Badge>;
  return member.connected ? <Badge tone="good">connected</Badge> : <Badge>not connected</Badge>;
}

/** Merges the members of each HTTP worker into one row. Its leases belong to separate members with its name, which are not connected. */
function byWorker(members: Member[]): Member[] {
  const rows: Member[] = [];
  const named = new Map<string, Member>();

  for (const member of [...members].sort((a, b) => Number(!a.connected) - Number(!b.connected))) {
    const row = member.kind === "queue" && !member.connected ? named.get(member.name) : undefined;
    if (row) {
      row.leased = (row.leased ?? 0) + (member.leased ?? 0);
    } else {
      const copy = { ...member };
      rows.push(copy);
      if (member.kind === "queue") named.set(member.name, copy);
    }
  }
  return rows;
}

export function MemberTable({ members, command }: { members: Member[]; command?: string }) {
  return (
    <Table
      label="Members"
      rows={byWorker(members)}
      rowKey={(member) => `${member.kind}/${member.id}`}
      empty={<Empty icon="groups" title="No members" command={command} />}
      columns={[
        { title: "Member", sort: (member) => member.name, cell: (member) => <span title={`${member.name} (${member.id})`}>{member.name}</span>, wraps: true },
        { title: "State", cell: state, width: "140px" },
        { title: "Holds", cell: (member) => <span title={holdings(member)}>{holdings(member)}</span> },
      ]}
    />
  );
}
