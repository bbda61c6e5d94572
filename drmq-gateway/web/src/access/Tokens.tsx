// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { createToken, listTokens, revokeToken, type Token } from "../admin-api";
import { Card } from "../components/Card";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { Table, type Column } from "../components/Table";
import { dateTime } from "../format";
import { usePoll } from "../hooks";
import { readQuantity, TIME_UNITS } from "../topics/quantity";

export function Tokens() {
  const { data, error, reload } = usePoll(listTokens, 5000);
  const [secret, setSecret] = useState("");
  const create = async (field: (name: string) => string) =>
    setSecret((await createToken(field("user").trim(), { label: field("label"), lifetime_ms: readQuantity(field("lifetime"), TIME_UNITS) ?? undefined })).token);
  const columns: Column<Token>[] = [
    { title: "Id", cell: (t) => <code>{t.id}</code> },
    { title: "User", cell: (t) => t.user, sort: (t) => t.user },
    { title: "Label", cell: (t) => t.label, sort: (t) => t.label },
    { title: "Limited to", cell: (t) => (t.topic === null ? "–" : `${t.right} ${t.topic}`), isWide: true },
    { title: "Expires", cell: (t) => (t.expires === null ? "never" : dateTime(t.expires).slice(0, 16)), sort: (t) => t.expires ?? Infinity, isWide: true },
    {
      title: "Action",
      cell: (t) => (
        <DialogButton action="Revoke" title={`Revoke token ${t.id}?`} className="text-button" needs={[]} onSubmit={() => revokeToken(t.id)} onDone={reload}>
          <p>It stops working at once, also on open connections.</p>
        </DialogButton>
      ),
    },
  ];

  return (
    <Card
      title="Tokens"
      actions={
        <DialogButton action="Create token" title="Create a token" className="button primary" needs={["admin"]} onSubmit={create} onDone={reload}>
          <Field label="User" hint="The token has all rights of this user.">
            <input name="user" required autoComplete="off" />
          </Field>
          <div className="fields">
            <Field label="Label">
              <input name="label" maxLength={100} autoComplete="off" />
            </Field>
            <Field label="Lifetime">
              <input name="lifetime" placeholder="Unlimited" defaultValue="90d" />
            </Field>
          </div>
        </DialogButton>
      }
    >
      <Notice>{error}</Notice>
      <Notice tone="good">
        {secret && (
          <>
            Copy the token now, because it is not shown again.
            <pre className="secret">{secret}</pre>
          </>
        )}
      </Notice>
      <Table label="Tokens" columns={columns} rows={data ?? []} rowKey={(t) => t.id} empty={data && <Empty title="No tokens" />} isTall />
    </Card>
  );
}
