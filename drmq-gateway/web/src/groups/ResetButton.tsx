// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { resetGroup, type ResetRow } from "../admin-api";
import { ActionButton } from "../components/ActionButton";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Table, type Column } from "../components/Table";
import { count, dateTime, plural, sum, zoneOffset } from "../format";

const change = (row: ResetRow) => row.new_offset - (row.old_offset ?? row.new_offset);
const COLUMNS: Column<ResetRow>[] = [
  { title: "Partition", cell: (row) => row.partition },
  { title: "Now", cell: (row) => count(row.old_offset), isNumber: true },
  { title: "After", cell: (row) => count(row.new_offset), isNumber: true },
  { title: "Lag after", cell: (row) => count(row.end_offset - row.new_offset), isNumber: true },
];

/** Whether the text is a date or a time of day, as drmqctl reads them, without a zone. */
const lacksZone = (to: string) => /^(\d{4}-|\d\d?(:|\s?[ap]m)|yesterday|today|tomorrow|mon|tue|wed|thu|fri|sat|sun)/i.test(to) && !/(z|utc|gmt|[+-]\d\d:?\d\d)$/i.test(to);

/**
 * A time without a zone is in the browser's zone. If that zone had another offset from UTC at the given time than it has now, the preview
 * is repeated with that offset.
 */
async function previewReset(group: string, topic: string, partition: number | undefined, to: string) {
  const at = (zone: string) => resetGroup(group, topic, { to: lacksZone(to) ? `${to} ${zone}` : to, partition, dry_run: true });
  const zoneNow = zoneOffset(Date.now());
  const first = await at(zoneNow);
  const { time, partitions } = first.time !== undefined && lacksZone(to) && zoneOffset(first.time) !== zoneNow ? await at(zoneOffset(first.time)) : first;
  return { topic, partition, time, rows: partitions };
}

/** Asks where the group should continue, shows what that would do, and then applies the offsets that it has shown. */
export function ResetButton({ group, topics, onDone }: { group: string; topics: string[]; onDone: () => void }) {
  const [isAsking, setAsking] = useState(false);
  const [plan, setPlan] = useState<Awaited<ReturnType<typeof previewReset>>>();

  async function preview(field: (name: string) => string) {
    setPlan(await previewReset(group, field("topic"), field("partition") === "" ? undefined : Number(field("partition")), field("to").trim()));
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
          <Field label="Continue from" hint="beginning, end, an offset, 1 hour ago, 14:55, or 2026-11-20 10:00. Times are in your time zone.">
            <input name="to" required autoComplete="off" />
          </Field>
        </FormDialog>
      )}
      {plan && !isAsking && (
        <FormDialog title={`Reset ${group} in ${plan.topic}?`} action="Reset" confirmName={group} onSubmit={() => resetGroup(group, plan.topic, { partition: plan.partition, offsets: plan.rows.map((row) => row.new_offset) }).then(onDone)} onClose={() => setPlan(undefined)}>
          {plan.time !== undefined && (
            <p>
              It continues from <strong>{dateTime(plan.time)}</strong> (UTC{zoneOffset(plan.time)}).
            </p>
          )}
          <p>
            The group goes back by {plural(sum(plan.rows, (row) => Math.max(-change(row), 0)), "offset")}, and skips {count(sum(plan.rows, (row) => Math.max(change(row), 0)))}. Nothing has changed yet.
          </p>
          <Table label="Preview" columns={COLUMNS} rows={plan.rows} rowKey={(row) => row.partition} />
        </FormDialog>
      )}
    </>
  );
}
