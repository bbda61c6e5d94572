// SPDX-License-Identifier: Apache-2.0
import { listConnections, type Connection, type UserTraffic } from "../admin-api";
import { Card } from "../components/Card";
import { Notice } from "../components/Notice";
import { Table, type Column } from "../components/Table";
import { byteRate, count, duration, plural, rate } from "../format";
import { usePoll } from "../hooks";

const RATES: Column<Connection | UserTraffic>[] = [
  { title: "Requests", cell: (c) => rate(c.requests_rate), sort: (c) => c.requests_rate, isNumber: true },
  { title: "In", cell: (c) => byteRate(c.bytes_in_rate), sort: (c) => c.bytes_in_rate, isNumber: true },
  { title: "Out", cell: (c) => byteRate(c.bytes_out_rate), sort: (c) => c.bytes_out_rate, isNumber: true },
];

const USER_COLUMNS: Column<UserTraffic>[] = [
  { title: "User", cell: (u) => u.user, sort: (u) => u.user },
  { title: "Open", cell: (u) => count(u.connections), sort: (u) => u.connections, isNumber: true },
  ...RATES,
];

const COLUMNS: Column<Connection>[] = [
  { title: "User", cell: (c) => c.user, sort: (c) => c.user },
  { title: "Node", cell: (c) => c.node, sort: (c) => c.node, width: "80px" },
  { title: "Address", cell: (c) => c.address, sort: (c) => c.address, isWide: true },
  { title: "Protocol", cell: (c) => `${c.protocol}${c.encrypted ? ", TLS" : ""}`, sort: (c) => c.protocol },
  { title: "Login", cell: (c) => c.login, sort: (c) => c.login, isWide: true },
  { title: "Client", cell: (c) => c.client, sort: (c) => c.client, isWide: true },
  { title: "Age", cell: (c) => duration(c.age_ms), sort: (c) => c.age_ms, isNumber: true },
  ...RATES,
];

export function Connections() {
  const { data, error } = usePoll(listConnections, 5000);
  const rows = (data?.connections ?? []).map((connection, index) => ({ ...connection, index }));

  return (
    <>
      <Card title="Traffic by user" hint="All nodes, in the last few seconds">
        <Table label="Traffic by user" columns={USER_COLUMNS} rows={data?.users ?? []} rowKey={(u) => u.user} />
      </Card>
      <Card title="Connections" hint={data && `${rows.length < data.total ? `${count(rows.length)} of ` : ""}${plural(data.total, "connection")}`}>
        <Notice>{error}</Notice>
        <Notice tone="warn">{!!data?.unavailable_nodes.length && `The connections of these nodes are missing: ${data.unavailable_nodes.join(", ")}.`}</Notice>
        <Table<(typeof rows)[number]> label="Connections" columns={COLUMNS} rows={rows} rowKey={(c) => c.index} isTall />
      </Card>
    </>
  );
}
