// SPDX-License-Identifier: Apache-2.0
import { listConnections, type Connection } from "../admin-api";
import { Card } from "../components/Card";
import { Notice } from "../components/Notice";
import { Table, type Column } from "../components/Table";
import { count, duration, plural } from "../format";
import { usePoll } from "../hooks";

const COLUMNS: Column<Connection>[] = [
  { title: "User", cell: (c) => c.user, sort: (c) => c.user },
  { title: "Node", cell: (c) => c.node, sort: (c) => c.node, width: "80px" },
  { title: "Address", cell: (c) => c.address, sort: (c) => c.address, isWide: true },
  { title: "Protocol", cell: (c) => `${c.protocol}${c.encrypted ? ", TLS" : ""}`, sort: (c) => c.protocol },
  { title: "Login", cell: (c) => c.login, sort: (c) => c.login, isWide: true },
  { title: "Client", cell: (c) => c.client, sort: (c) => c.client, isWide: true },
  { title: "Age", cell: (c) => duration(c.age_ms), sort: (c) => c.age_ms, isNumber: true },
];

export function Connections() {
  const { data, error } = usePoll(listConnections, 5000);
  const rows = (data?.connections ?? []).map((connection, index) => ({ ...connection, index }));

  return (
    <Card title="Connections" hint={data && `${rows.length < data.total ? `${count(rows.length)} of ` : ""}${plural(data.total, "connection")}`}>
      <Notice>{error}</Notice>
      <Notice tone="warn">{!!data?.unavailable_nodes.length && `The connections of these nodes are missing: ${data.unavailable_nodes.join(", ")}.`}</Notice>
      <Table<(typeof rows)[number]> label="Connections" columns={COLUMNS} rows={rows} rowKey={(c) => c.index} isTall />
    </Card>
  );
}
