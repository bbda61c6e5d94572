// SPDX-License-Identifier: Apache-2.0
import { addSchedule, getSchedule, replaceSchedule, type Schedule } from "../admin-api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Notice } from "../components/Notice";
import { useSession } from "../session";
import { TIME_UNITS, writeQuantity } from "../topics/quantity";
import { appOf } from "./schedules";
import { useJobCheck } from "./useJobCheck";

type Reader<T> = (name: string) => T;

const whenOf = (schedule: Schedule) => schedule.cron ?? writeQuantity(schedule.every_ms, TIME_UNITS);

function timing(when: string, zone: string) {
  const isInterval = /^(every\s+)?\d[\d.]*\s*[a-z]/i.test(when);
  return isInterval ? { every: when.replace(/^every\s+/i, "") } : { cron: when, zone };
}

/** Adds a schedule, or edits `schedule`. */
export function ScheduleDialog({ schedule, onDone, onClose }: { schedule?: Schedule; onDone: () => void; onClose: () => void }) {
  const { check, override } = useJobCheck();
  const { session } = useSession();
  const app = schedule && appOf(schedule);
  const changesOwner = schedule && session?.role !== "admin" && schedule.owner !== session?.user;

  async function add(field: Reader<string>) {
    const topic = field("topic").trim();
    await check(topic, field("value"), field);
    await addSchedule(field("name").trim(), { topic, value: field("value"), no_overlap: field("overlap") === "skip", ...timing(field("when").trim(), field("zone").trim()) });
  }

  /** The schedule is read again, so that this neither undoes somebody else's change nor brings back a removed one. */
  async function edit({ name, topic }: Schedule, field: Reader<string>, isChanged: Reader<boolean>) {
    if (isChanged("value")) await check(topic, field("value"), field);
    const now = await getSchedule(name);
    const { partition, key, key_base64, value, value_base64, headers, priority } = now;
    await replaceSchedule(name, {
      ...{ topic, partition, key, key_base64, headers, priority },
      ...(isChanged("value") ? { value: field("value") } : { value, value_base64 }),
      ...timing(isChanged("when") ? field("when").trim() : whenOf(now), isChanged("zone") ? field("zone").trim() : (now.zone ?? "UTC")),
      no_overlap: isChanged("overlap") ? field("overlap") === "skip" : undefined,
    });
  }

  return (
    <FormDialog
      title={schedule ? `Edit ${schedule.name}` : "Add a schedule"}
      action={schedule ? "Save" : "Add schedule"}
      onSubmit={(field, isChanged) => (schedule ? edit(schedule, field, isChanged) : add(field)).then(onDone)}
      onClose={onClose}
    >
      <Notice tone="warn">{app && `The code of the app ${app} declares this schedule. The next worker that starts undoes a change that is made here.`}</Notice>
      {schedule ? (
        <p>
          It sends to {schedule.topic}, and keeps its key, headers and priority.{changesOwner && ` You replace ${schedule.owner} as its owner.`}
        </p>
      ) : (
        <div className="fields">
          <Field label="Name">
            <input name="name" required autoComplete="off" />
          </Field>
          <Field label="Topic">
            <input name="topic" required autoComplete="off" />
          </Field>
        </div>
      )}
      <Field label="When" hint="A cron expression such as 0 3 * * *, or an interval such as 5min">
        <input name="when" required autoComplete="off" defaultValue={schedule && whenOf(schedule)} />
      </Field>
      <Field label="Time zone" hint="For a cron expression">
        <input name="zone" required defaultValue={schedule?.zone ?? "UTC"} />
      </Field>
      <Field label="If the previous job is unfinished">
        <select name="overlap" defaultValue={schedule?.no_overlap ? "skip" : "allow"}>
          <option value="allow">Add another job</option>
          <option value="skip">Skip the occurrence</option>
        </select>
      </Field>
      <Field label="Value" hint={schedule?.value_base64 === undefined ? 'For a task: {"task": "NAME", "args": []}' : "The value is not text, so it stays as it is."}>
        <textarea name="value" rows={3} defaultValue={schedule?.value ?? ""} disabled={schedule?.value_base64 !== undefined} />
      </Field>
      {override}
    </FormDialog>
  );
}
