// SPDX-License-Identifier: Apache-2.0
import { Badge, type Tone } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Table } from "../components/Table";
import { bytes, color, count, duration, UNKNOWN } from "../format";
import type { Replica, Shard } from "../telemetry";

const TONES: Record<Replica["role"], Tone> = { leader: "info", follower: "neutral", candidate: "warn", learner: "warn", offline: "bad" };
/** A gauge is full at the largest lag, but a lag of a few entries is normal under load. */
const FULL_ENTRIES_MIN = 100;

/** A new leader does not know how much a replica has until that replica responds. */
const knownProgress = ({ progress }: Replica) => (progress?.active || progress?.match_index ? progress : null);

export function ReplicaTable({ shards }: { shards: Shard[] }) {
  const rows = shards.flatMap((shard) => shard.replicas.map((replica) => ({ shard, ...replica, progress: knownProgress(replica) })));
  const full = Math.max(FULL_ENTRIES_MIN, ...rows.map((row) => row.progress?.lag_entries ?? 0));

  return (
    <Table
      label="Replicas"
      rows={rows}
      rowKey={(row) => `${row.shard.id}-${row.id}`}
      columns={[
        {
          title: "Shard",
          sort: (row) => row.shard.id,
          cell: ({ shard }) => (
            <>
              <i className="swatch" style={{ background: color(shard.id) }} />
              Shard {shard.id} {shard.id === 0 && <small>metadata</small>}
            </>
          ),
          width: "17%",
        },
        { title: "Node", sort: (row) => row.id, cell: (row) => `Node ${row.id}` },
        { title: "Role", cell: (row) => <Badge tone={TONES[row.role]}>{row.role}</Badge> },
        { title: "Term", cell: (row) => count(row.shard.term), isNumber: true },
        { title: "Last entry", cell: (row) => count(row.progress?.match_index), isNumber: true },
        { title: "Lag in bytes", cell: (row) => bytes(row.progress?.lag_bytes), isNumber: true },
        { title: "Lag in time", cell: (row) => duration(row.progress?.lag_ms), isNumber: true },
        {
          title: "Lag in entries",
          sort: (row) => row.progress?.lag_entries ?? -1,
          cell: ({ progress }) =>
            progress ? <Bar fraction={progress.lag_entries / full} tone={progress.lag_ms >= 2000 ? "warn" : "info"} label={count(progress.lag_entries)} /> : UNKNOWN,
          isNumber: true,
          width: "22%",
        },
      ]}
    />
  );
}
