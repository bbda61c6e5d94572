// SPDX-License-Identifier: Apache-2.0
import type { Split } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Table } from "../components/Table";
import { bytes, plural, UNKNOWN } from "../format";
import { REASONS } from "./MoveTable";

function progress(split: Split) {
  if (split.total_bytes === 0) return UNKNOWN;
  return <Bar fraction={split.done_bytes / split.total_bytes} label={`${bytes(split.done_bytes)} of ${bytes(split.total_bytes)}`} />;
}

export function SplitTable({ splits }: { splits: Split[] }) {
  return (
    <Table
      label="Splits"
      rows={splits}
      rowKey={(split) => split.shard}
      columns={[
        { title: "Shard", cell: (split) => <strong>Shard {split.shard}</strong>, width: "110px" },
        { title: "Stage", cell: (split) => <Badge tone={split.stage === "planned" ? "neutral" : "info"}>{split.stage}</Badge>, width: "116px" },
        { title: "Splits off", cell: (split) => plural(split.partitions, "partition"), width: "176px" },
        { title: "To", cell: (split) => (split.new_shard === null ? "A new shard" : `Shard ${split.new_shard}`), width: "140px" },
        { title: "Reason", cell: (split) => REASONS[split.reason] ?? split.reason },
        { title: "Progress", cell: progress, width: "28%" },
      ]}
    />
  );
}
