// SPDX-License-Identifier: Apache-2.0
import { createTopic, type Settings } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { link } from "../hooks";
import { readQuantity, SIZE_UNITS, TIME_UNITS } from "./quantity";
import { CLEANUPS } from "./settings";

export function CreateTopicDialog({ onClose }: { onClose: () => void }) {
  async function create(field: (name: string) => string) {
    const isForever = field("time").trim().toLowerCase() === "forever";
    await createTopic(field("name"), {
      num_partitions: Number(field("partitions")),
      ...(field("replicas") ? { replication_factor: Number(field("replicas")) } : {}),
      rack_awareness: field("racks") === "distinct",
      cleanup: (field("cleanup") || undefined) as Settings["cleanup"],
      retention_forever: isForever || undefined,
      retention_ms: isForever ? undefined : (readQuantity(field("time"), TIME_UNITS) ?? undefined),
      retention_bytes: readQuantity(field("size"), SIZE_UNITS) ?? undefined,
    });
    location.hash = link("topics", field("name"));
  }

  return (
    <FormDialog title="Create a topic" action="Create" onSubmit={create} onClose={onClose}>
      <Field label="Name" hint="Letters, digits, dots, hyphens and underscores">
        <input name="name" required pattern="(?!\.\.?$)[A-Za-z0-9._\-]+" autoComplete="off" />
      </Field>
      <Field label="Partitions" hint="Messages are ordered within a partition. The number can only grow later.">
        <input name="partitions" type="number" min={1} defaultValue={1} required />
      </Field>
      <Field label="Cleanup">
        <select name="cleanup">
          {Object.entries(CLEANUPS).map(([value, text]) => (
            <option key={value} value={value === "delete" ? "" : value}>
              {text}
            </option>
          ))}
        </select>
      </Field>
      <div className="fields">
        <Field label="Maximum age" hint="12h, 7d, 1y or forever">
          <input name="time" placeholder="Not set" autoComplete="off" />
        </Field>
        <Field label="Size per partition" hint="500M or 10G">
          <input name="size" placeholder="Not set" autoComplete="off" />
        </Field>
      </div>
      <Field label="Replicas" hint="Leave empty for the default. With one or two replicas, a partition stops if one of them fails.">
        <input name="replicas" type="number" min={1} max={7} />
      </Field>
      <Field label="Racks">
        <select name="racks">
          <option value="any">Use different racks if possible</option>
          <option value="distinct">Require a rack for each replica</option>
        </select>
      </Field>
    </FormDialog>
  );
}
