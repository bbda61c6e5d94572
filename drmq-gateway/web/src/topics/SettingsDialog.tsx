// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { changeSettings, type Settings, type Usage } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Notice } from "../components/Notice";
import { useQuery } from "../hooks";
import { canDelete, describeLoss } from "./loss";
import { readQuantity, SIZE_UNITS, TIME_UNITS, writeQuantity, type Units } from "./quantity";
import { CLEANUPS, valueOf, type Setting } from "./settings";

const unitsOf = (s: Setting): Units => (s.unit === "ms" ? TIME_UNITS : s.unit === "bytes" ? SIZE_UNITS : [["", 1]]);

function change(s: Setting, text: string) {
  if (s.second && text.trim().toLowerCase() === "forever") return [s.second, true];
  return [s.field, s.enum ? text : readQuantity(text, unitsOf(s))];
}

/** Leaves out a field that is not valid yet. */
function validChanges(settings: Setting[], texts: Record<string, string>): Settings {
  return Object.fromEntries(
    settings.flatMap((s) => {
      try {
        const text = texts[s.field];
        return text === undefined ? [] : [change(s, text)];
      } catch {
        return [];
      }
    }),
  );
}

export function SettingsDialog({ settings, usage, onSaved, onClose }: { settings: Setting[]; usage: Usage; onSaved: () => void; onClose: () => void }) {
  const [initial] = useState(usage);
  const [edited, setEdited] = useState<Record<string, string>>({});

  function initialText(s: Setting) {
    const value = valueOf(s, initial);
    return typeof value === "string" ? value : writeQuantity(value, unitsOf(s));
  }

  const planned = validChanges(settings.filter((s) => edited[s.field] !== initialText(s)), edited);
  const loss = useQuery(describeLoss, canDelete(planned) ? { topic: usage.name, changes: planned } : undefined, 5000);
  const isEstimating = canDelete(planned) && !loss.data && !loss.error;
  const onChange = ({ target }: { target: { name: string; value: string } }) => setEdited({ ...edited, [target.name]: target.value });

  async function save(field: (name: string) => string) {
    // Sending only the changes keeps what somebody else has changed meanwhile.
    const changes = settings.filter((s) => field(s.field) !== initialText(s)).map((s) => change(s, field(s.field)));
    if (changes.length > 0) await changeSettings(usage.name, Object.fromEntries(changes));
    onSaved();
  }

  return (
    <FormDialog title={`Settings of ${usage.name}`} action="Save" confirmName={usage.name} isDisabled={isEstimating} onSubmit={save} onClose={onClose}>
      <p>Write times as 12h or 7d, and sizes as 500M or 10G. Messages outside the new limits are deleted permanently.</p>
      <div className="fields settings">
        {settings.map((s) => (
          <Field key={s.field} label={s.title} hint={s.description}>
            {s.enum ? (
              <select name={s.field} defaultValue={initialText(s)} onChange={onChange}>
                {s.enum.map((word) => word && <option key={word} value={word} label={CLEANUPS[word] ?? word} />)}
              </select>
            ) : (
              <input name={s.field} placeholder="Not set" defaultValue={initialText(s)} onChange={onChange} />
            )}
          </Field>
        ))}
      </div>
      <Notice tone={loss.data?.deletes === false ? "good" : "warn"}>{isEstimating ? "Counting the messages that this deletes…" : loss.error ? `It is unknown how much this deletes. ${loss.error}` : loss.data?.text}</Notice>
    </FormDialog>
  );
}
