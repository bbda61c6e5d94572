// SPDX-License-Identifier: Apache-2.0
import { produce } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { useJobCheck } from "../jobs/useJobCheck";
import { readQuantity, TIME_UNITS } from "./quantity";

interface Props {
  topic: string;
  partitions: number;
  onSent: (result: string) => void;
  onClose: () => void;
}

function parseHeaders(text: string): Record<string, string[]> {
  const headers = new Map<string, string[]>();
  for (const line of text.split(/\r?\n/).filter((l) => l.trim())) {
    const colon = line.indexOf(":");
    const name = line.slice(0, Math.max(colon, 0)).trim();
    if (!name) throw new Error(`The header "${line}" does not have the form "name: value".`);
    headers.set(name, [...(headers.get(name) ?? []), line.slice(colon + 1).trim()]);
  }
  return Object.fromEntries(headers);
}

export function SendDialog({ topic, partitions, onSent, onClose }: Props) {
  const { check, override } = useJobCheck();

  async function send(field: (name: string) => string) {
    await check(topic, field("value"), field);
    const { partition, offset } = await produce(topic, {
      key: field("key") || undefined,
      value: field("value"),
      headers: parseHeaders(field("headers")),
      partition: field("partition") === "" ? undefined : Number(field("partition")),
      delay_ms: readQuantity(field("delay"), TIME_UNITS) ?? undefined,
      priority: Number(field("priority")) || undefined,
    });
    onSent(`The message is stored at offset ${offset} of partition ${partition}.`);
  }

  return (
    <FormDialog title={`Send a message to ${topic}`} action="Send" onSubmit={send} onClose={onClose}>
      <Field label="Value">
        <textarea name="value" rows={6} />
      </Field>
      <div className="fields">
        <Field label="Key">
          <input name="key" placeholder="None" autoComplete="off" />
        </Field>
        <Field label="Partition">
          <input name="partition" type="number" min={0} max={partitions - 1} placeholder="Chosen by the key" />
        </Field>
      </div>
      <div className="fields">
        <Field label="Delay" hint="For work queues: 30s, 10min">
          <input name="delay" placeholder="None" autoComplete="off" />
        </Field>
        <Field label="Priority" hint="0 to 3; higher goes first">
          <input name="priority" type="number" min={0} max={3} defaultValue={0} />
        </Field>
      </div>
      <Field label="Headers" hint="One per line, as name: value">
        <textarea name="headers" rows={2} />
      </Field>
      {override}
    </FormDialog>
  );
}
