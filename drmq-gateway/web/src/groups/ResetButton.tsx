// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { resetGroup, type Reset, type ResetRow } from "../admin-api";
import { ActionButton } from "../components/ActionButton";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Table, type Column } from "../components/Table";
import { count, plural, sum } from "../format";

const change = (row: ResetRow) => row.new_offset - (row.old_offset ?? row.new_offset);
const COLUMNS: Column<ResetRow>[] = [
  { title: "Partition", cell: (row) => row.partition },
  { title: "Now", cell: (row) => count(row.old_offset), isNumber: true },
  { title: "After", cell: (row) => count(row.new_offset), isNumber: true },
  { title: "Lag after", cell: (row) => count(row.end_offset - row.new_offset), isNumber: true },
];

/** A time without a zone means the user's own, and not the gateway's. */
function withZone(to: string): string {
  const time = /^\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d)?)?$/.test(to) ? new Date(to.length === 10 ? `${to}T00:00` : to.replace(" ", "T")) : undefined;
  return time && !isNaN(time.getTime()) ? time.toISOString() : to;
}

/** Asks where the group should continue, shows what that would do, and then does it. */
export function ResetButton({ group, topics, onDone }: { group: string; topics: string[]; onDone: () => void }) {
  const [isAsking, setAsking] = useState(false);
  const [plan, setPlan] = useState<{ topic: string; reset: Reset; rows: ResetRow[] }>();

  async function preview(field: (name: string) => string) {
    const reset = { to: withZone(field("to").trim()), partition: field("partition") === "" ? undefined : Number(field("partition")) };
    setPlan({ topic: field("topic"), reset, rows: await resetGroup(group, field("topic"), reset, true) });
  }

  return (
    <>
      <ActionButton needs={[["manage", "group", group]]} disabled={topics.length === 0} onClick={() => setAsking(true)}>
        Reset offsets
      </ActionButton>
      {isAsking && (
        <FormDialog title={`Reset the offsets of ${group}`} action="Preview" onSubmit={preview} onClose={() => setAsking(false)}>
          <div className="fields">
            <Field label="Topic">
              <select name="topic">
                {topics.map((topic) => (
                  <option key={topic}>{topic}</option>
                ))}
              </select>
            </Field>
            <Field label="Partition">
              <input name="partition" type="number" min={0} placeholder="All" />
            </Field>
          </div>
          <Field label="Continue from" hint="beginning, end, an offset, 1 hour ago, or 2026-11-20 10:00">
            <input name="to" required autoComplete="off" />
          </Field>
        </FormDialog>
      )}
      {plan && !isAsking && (
        <FormDialog title={`Reset ${group} in ${plan.topic}?`} action="Reset" confirmName={group} onSubmit={() => resetGroup(group, plan.topic, plan.reset, false).then(onDone)} onClose={() => setPlan(undefined)}>
          <p>
            The group goes back by {plural(sum(plan.rows, (row) => Math.max(-change(row), 0)), "offset")}, and skips {count(sum(plan.rows, (row) => Math.max(change(row), 0)))}. Nothing has changed yet.
          </p>
          <Table label="Preview" columns={COLUMNS} rows={plan.rows} rowKey={(row) => row.partition} />
        </FormDialog>
      )}
    </>
  );
}
