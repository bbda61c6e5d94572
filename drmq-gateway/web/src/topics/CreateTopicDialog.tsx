// SPDX-License-Identifier: Apache-2.0
import { createTopic } from "../api";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { link } from "../hooks";

export function CreateTopicDialog({ onClose }: { onClose: () => void }) {
  async function create(field: (name: string) => string) {
    await createTopic(field("name"), Number(field("partitions")));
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
    </FormDialog>
  );
}
