// SPDX-License-Identifier: Apache-2.0
import type { Move } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Table } from "../components/Table";
import { bytes, UNKNOWN } from "../format";

export const REASONS: Record<string, string> = {
  drain: "The node is being drained",
  "node-removal": "The node is being removed",
  "target-down": "The target of a move is down",
  "dead-node": "The node is dead",
  role: "The node has no data role",
  rack: "Spread over the racks",
  "replica-count": "Even out replicas",
  size: "Even out sizes",
  requested: "Other replicas were requested",
  disk: "Even out disk use",
  load: "Even out leaders by load",
  "missing-replica": "A replica is missing",
  placement: "The placement changed",
};

function progress(move: Move) {
  if (move.kind === "leader") return "No data to copy";
  return <Bar fraction={move.done_bytes / move.total_bytes} label={`${bytes(move.done_bytes)} of ${bytes(move.total_bytes)}`} />;
}

export function MoveTable({ moves }: { moves: Move[] }) {
  return (
    <Table
      label="Moves"
      rows={moves.map((move, index) => ({ ...move, index }))}
      rowKey={(move) => move.index}
      columns={[
        { title: "Shard", cell: (move) => <strong>Shard {move.shard}</strong>, width: "110px" },
        { title: "State", cell: (move) => <Badge tone={move.state === "running" ? "info" : "neutral"}>{move.state}</Badge>, width: "116px" },
        { title: "Moves", cell: (move) => (move.kind === "leader" ? "Leadership" : "Replica"), width: "116px" },
        { title: "From", cell: (move) => (move.from === null ? UNKNOWN : `Node ${move.from}`), width: "100px" },
        { title: "To", cell: (move) => `Node ${move.to}`, width: "100px" },
        { title: "Reason", cell: (move) => REASONS[move.reason] ?? move.reason },
        { title: "Progress", cell: progress, width: "28%" },
      ]}
    />
  );
}
