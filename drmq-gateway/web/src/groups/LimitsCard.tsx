// SPDX-License-Identifier: Apache-2.0
import { useCallback } from "react";
import { getGroupSettings } from "../api";
import { Card } from "../components/Card";
import { Table } from "../components/Table";
import { usePoll } from "../hooks";

const NAMES = ["rate", "concurrency", "fair"];

/** Shows nothing for a group without limits. */
export function LimitsCard({ group }: { group: string }) {
  const load = useCallback((signal: AbortSignal) => getGroupSettings(group, signal), [group]);
  const { data } = usePoll(load, 5000);
  const rows = (data ? [{ ...data, topic: "Whole group" }, ...data.queues] : []).flatMap((scope) =>
    Object.entries<unknown>(scope)
      .filter(([name, value]) => NAMES.includes(name) && value !== null)
      .map(([name, value]) => ({ topic: scope.topic, name, value: value === true ? "on" : value === false ? "off" : String(value), by: scope.set_by[name] })),
  );

  if (rows.length === 0) return null;
  return (
    <Card title="Limits">
      <Table
        label="Limits"
        rows={rows}
        rowKey={(row) => `${row.topic}/${row.name}`}
        empty={null}
        columns={[
          { title: "Queue", cell: (row) => row.topic },
          { title: "Setting", cell: (row) => row.name },
          { title: "Value", cell: (row) => row.value },
          { title: "Set by", cell: (row) => row.by },
        ]}
      />
    </Card>
  );
}
