// SPDX-License-Identifier: Apache-2.0
import { changeRule, listRules, type Rule } from "../admin-api";
import type { Right } from "../api";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { Table, type Column } from "../components/Table";
import { usePoll } from "../hooks";

const RIGHTS: Right[] = ["read", "write", "manage"];

export function Rules() {
  const { data, error, reload } = usePoll(listRules, 5000);
  const allow = (field: (name: string) => string) =>
    changeRule("allow", { user: field("user").trim(), resource: field("resource") as Rule["resource"], pattern: field("pattern").trim(), rights: RIGHTS.filter(field) });
  const columns: Column<Rule>[] = [
    { title: "User", cell: (r) => r.user, sort: (r) => r.user },
    { title: "On", cell: (r) => r.resource, sort: (r) => r.resource },
    { title: "Pattern", cell: (r) => <code title={r.pattern}>{r.pattern}</code>, sort: (r) => r.pattern, isWide: true },
    { title: "Rights", cell: (r) => r.rights.join(", ") },
    {
      title: "Action",
      cell: (r) => (
        <DialogButton action="Revoke" title={`Revoke a rule of ${r.user}?`} className="text-button" needs={["admin"]} onSubmit={() => changeRule("revoke", r)} onDone={reload}>
          <p>
            It grants {r.rights.join(", ")} on the {r.resource} {r.pattern}. The user&apos;s connections are closed.
          </p>
        </DialogButton>
      ),
    },
  ];

  return (
    <Card
      title="Rules"
      hint="Access without a rule or an ACL is denied"
      actions={
        <DialogButton action="Grant" title="Grant rights" className="button primary" needs={["admin"]} onSubmit={allow} onDone={reload}>
          <Field label="User">
            <input name="user" required autoComplete="off" />
          </Field>
          <div className="fields">
            <Field label="On">
              <select name="resource">
                <option>topic</option>
                <option>group</option>
                <option>transactional-id</option>
              </select>
            </Field>
            <Field label="Pattern">
              <input name="pattern" required placeholder="orders*" autoComplete="off" />
            </Field>
          </div>
          <div className="fields" role="group" aria-label="Rights">
            {RIGHTS.map((right) => (
              <label key={right}>
                <input type="checkbox" name={right} defaultChecked={right === "read"} /> {right}
              </label>
            ))}
          </div>
        </DialogButton>
      }
    >
      <Notice>{error}</Notice>
      <Table label="Rules" columns={columns} rows={data ?? []} rowKey={(r) => `${r.user} ${r.resource} ${r.pattern}`} empty={data && <Empty title="No rules" />} isTall />
    </Card>
  );
}
