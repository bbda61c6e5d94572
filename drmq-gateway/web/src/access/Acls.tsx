// SPDX-License-Identifier: Apache-2.0
import { changeAcl, listAcls, type Acl } from "../admin-api";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { Table, type Column } from "../components/Table";
import { usePoll } from "../hooks";

const FIELDS: { key: keyof Acl; title: string; choices?: string[]; initial?: string }[] = [
  { key: "principal", title: "Principal", initial: "User:" },
  { key: "permission", title: "Permission", choices: ["allow", "deny"] },
  { key: "operation", title: "Operation", choices: ["read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "all"] },
  { key: "resource", title: "Resource", choices: ["topic", "group", "transactional-id", "cluster"] },
  { key: "name", title: "Name" },
  { key: "pattern_type", title: "Match", choices: ["literal", "prefixed"] },
  { key: "host", title: "Host", initial: "*" },
];

export function Acls() {
  const { data, error, reload } = usePoll(listAcls, 5000);
  const add = (field: (name: string) => string) => changeAcl("add", Object.fromEntries(FIELDS.map(({ key }) => [key, field(key).trim()])) as Acl);
  const columns: Column<Acl>[] = [
    ...FIELDS.map(({ key, title }) => ({ title, cell: (a: Acl) => a[key], sort: (a: Acl) => a[key] })),
    {
      title: "Action",
      cell: (a) => (
        <DialogButton action="Remove" title={`Remove an ACL of ${a.principal}?`} className="text-button" needs={["admin"]} onSubmit={() => changeAcl("remove", a)} onDone={reload}>
          <p>
            It {a.permission === "deny" ? "denies" : "allows"} {a.operation} on the {a.resource} {a.name}.
          </p>
        </DialogButton>
      ),
    },
  ];

  return (
    <Card
      title="ACLs"
      hint="For User:NAME or Group:NAME. A deny overrides rules, but not for administrators"
      actions={
        <DialogButton action="Add ACL" title="Add an ACL" needs={["admin"]} onSubmit={add} onDone={reload}>
          {FIELDS.map(({ key, title, choices, initial }) => (
            <Field key={key} label={title}>
              {choices ? (
                <select name={key}>
                  {choices.map((choice) => (
                    <option key={choice}>{choice}</option>
                  ))}
                </select>
              ) : (
                <input name={key} required defaultValue={initial} autoComplete="off" />
              )}
            </Field>
          ))}
        </DialogButton>
      }
    >
      <Notice>{error}</Notice>
      <Table label="ACLs" columns={columns} rows={data ?? []} rowKey={(a) => JSON.stringify(a)} empty={data && <Empty title="No ACLs" />} isTall />
    </Card>
  );
}
