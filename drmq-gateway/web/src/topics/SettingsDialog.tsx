// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { changeSettings, type Settings, type Usage } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { readQuantity, SIZE_UNITS, TIME_UNITS, writeQuantity } from "./quantity";

export const CLEANUPS: Record<string, string> = {
  delete: "Delete by age and size",
  compact: "Keep the newest message of each key",
  acked: "Delete when all groups have finished",
};

export function SettingsDialog({ usage, onSaved, onClose }: { usage: Usage; onSaved: () => void; onClose: () => void }) {
  const [initial] = useState(usage);

  async function save(field: (name: string) => string) {
    const isForever = field("time").trim().toLowerCase() === "forever";
    const settings: Settings = {
      cleanup: field("cleanup"),
      retention_ms: isForever ? null : readQuantity(field("time"), TIME_UNITS),
      retention_forever: isForever,
      retention_bytes: readQuantity(field("size"), SIZE_UNITS),
      tombstone_retention_ms: readQuantity(field("tombstones"), TIME_UNITS),
    };
    // Sending only the changes keeps what somebody else has changed meanwhile.
    const changes = Object.entries(settings).filter(([key, value]) => initial[key as keyof Settings] !== value);
    if (initial.retention_forever && !isForever) changes.push(["retention_ms", settings.retention_ms]);
    if (changes.length > 0) await changeSettings(usage.name, Object.fromEntries(changes));
    onSaved();
  }

  return (
    <FormDialog title={`Retention of ${usage.name}`} action="Save" confirmName={usage.name} onSubmit={save} onClose={onClose}>
      <p>Messages outside the new limits are deleted permanently.</p>
      <Field label="Cleanup">
        <select name="cleanup" defaultValue={initial.cleanup}>
          {Object.entries(CLEANUPS).map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      </Field>
      <div className="fields">
        <Field label="Maximum age" hint="12h, 7d or forever">
          <input name="time" placeholder="Not set" defaultValue={initial.retention_forever ? "forever" : writeQuantity(initial.retention_ms, TIME_UNITS)} />
        </Field>
        <Field label="Size per partition" hint="500M or 10G">
          <input name="size" placeholder="Not set" defaultValue={writeQuantity(initial.retention_bytes, SIZE_UNITS)} />
        </Field>
        <Field label="Age of tombstones" hint="If compacted">
          <input name="tombstones" placeholder="1d" defaultValue={writeQuantity(initial.tombstone_retention_ms, TIME_UNITS)} />
        </Field>
      </div>
    </FormDialog>
  );
}
