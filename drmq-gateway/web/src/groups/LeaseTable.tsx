// SPDX-License-Identifier: Apache-2.0
import type { Group, Lease } from "../api";
import { Bar } from "../components/Bar";
import { Empty } from "../components/Empty";
import { Table } from "../components/Table";
import { count, duration } from "../format";

export function LeaseTable({ group, onExplain }: { group: Group; onExplain: (lease: Lease) => void }) {
  function timeLeft(lease: Lease) {
    if (lease.left_ms === null) return <span className="muted">not sent yet</span>;
    const full = group.partitions.find((p) => p.topic === lease.topic && p.partition === lease.partition)?.lease_ms ?? lease.left_ms;
    return <Bar fraction={lease.left_ms / full} tone={lease.left_ms < full / 5 ? "warn" : "good"} label={duration(lease.left_ms)} />;
  }

  return (
    <Table
      label="Active leases"
      rows={group.leases}
      rowKey={(lease) => `${lease.topic}/${lease.partition}/${lease.first_offset}`}
      empty={<Empty icon="clock" title="No member holds a message" />}
      columns={[
        { title: "Topic", cell: (lease) => lease.topic, wraps: true },
        { title: "Partition", cell: (lease) => lease.partition, isNumber: true, width: "90px" },
        {
          title: "Offsets",
          cell: (lease) => (
            <button className="text-button" title="Why is this message here?" onClick={() => onExplain(lease)}>
              {count(lease.first_offset)}
              {lease.last_offset > lease.first_offset && ` – ${count(lease.last_offset)}`}
            </button>
          ),
          isNumber: true,
          width: "18%",
        },
        { title: "Messages", cell: (lease) => count(lease.messages), isNumber: true, width: "100px" },
        { title: "Member", sort: (lease) => lease.member_name, cell: (lease) => <span title={lease.member_name}>{lease.member_name}</span>, wraps: true, isWide: true },
        { title: "Delivery", sort: (lease) => lease.delivery, cell: (lease) => count(lease.delivery), isNumber: true, width: "90px" },
        { title: "Time left", sort: (lease) => lease.left_ms ?? Infinity, cell: timeLeft, isNumber: true, width: "22%" },
      ]}
    />
  );
}
