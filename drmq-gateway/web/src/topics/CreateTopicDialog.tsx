// SPDX-License-Identifier: Apache-2.0
import { createTopic } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { link } from "../hooks";

export function CreateTopicDialog({ onClose }: { onClose: () => void }) {
  async function create(field: (name: string) => string) {
    await createTopic(field("name"), {
      num_partitions: Number(field("partitions")),
      ...(field("replicas") ? { replication_factor: Number(field("replicas")) } : {}),
      rack_awareness: field("racks") === "distinct",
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
