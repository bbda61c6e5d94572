// SPDX-License-Identifier: Apache-2.0
import { addSchedule } from "../admin-api";
import { DialogButton } from "../components/DialogButton";
import { Field } from "../components/Field";

export function AddScheduleButton({ onDone }: { onDone: () => void }) {
  function add(field: (name: string) => string) {
    const when = field("when").trim();
    const isInterval = /^(every\s+)?\d[\d.]*\s*[a-z]/i.test(when);
    const timing = isInterval ? { every: when.replace(/^every\s+/i, "") } : { cron: when, zone: field("zone").trim() };
    return addSchedule(field("name").trim(), { topic: field("topic").trim(), value: field("value"), no_overlap: field("overlap") === "skip", ...timing });
  }

  return (
    <DialogButton action="Add schedule" title="Add a schedule" className="button primary" needs={[["write", "topic"]]} onSubmit={add} onDone={onDone}>
      <div className="fields">
        <Field label="Name">
          <input name="name" required autoComplete="off" />
        </Field>
        <Field label="Topic">
          <input name="topic" required autoComplete="off" />
        </Field>
      </div>
      <Field label="When" hint="A cron expression such as 0 3 * * *, or an interval such as 5min">
        <input name="when" required autoComplete="off" />
      </Field>
      <Field label="Time zone" hint="For a cron expression">
        <input name="zone" required defaultValue="UTC" />
      </Field>
      <Field label="If the previous job is unfinished">
        <select name="overlap">
          <option value="allow">Add another job</option>
          <option value="skip">Skip the occurrence</option>
        </select>
      </Field>
      <Field label="Value">
        <textarea name="value" rows={3} />
      </Field>
    </DialogButton>
  );
}
