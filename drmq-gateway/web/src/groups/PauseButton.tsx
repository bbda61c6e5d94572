// SPDX-License-Identifier: Apache-2.0
import { setPaused } from "../api";
import { ActionButton } from "../components/ActionButton";
import { openDialog } from "../components/DialogHost";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Icon } from "../components/Icon";

interface Props {
  group: string;
  /** The topics that can be paused, or resumed. */
  topics: string[];
  action: "Pause" | "Resume";
  onDone: () => void;
}

export function PauseButton({ group, topics, action, onDone }: Props) {
  async function submit(field: (name: string) => string) {
    for (const topic of field("topic") ? [field("topic")] : topics) await setPaused(group, topic, action === "Pause");
    onDone();
  }

  const dialog = (onClose: () => void) => (
    <FormDialog title={`${action} ${group}?`} action={action} onSubmit={submit} onClose={onClose}>
      <p>{action === "Pause" ? "Members keep the messages that they hold, and get no more until the group is resumed." : "Members receive messages again."}</p>
      {topics.length === 1 && <p>This applies to the topic {topics[0]}.</p>}
      {topics.length > 1 && (
        <Field label="Topic">
          <select name="topic">
            <option value="">All {topics.length} topics</option>
            {topics.map((topic) => (
              <option key={topic}>{topic}</option>
            ))}
          </select>
        </Field>
      )}
    </FormDialog>
  );

  if (topics.length === 0) return null;
  return (
    <ActionButton needs={[["manage", "group", group]]} className={action === "Pause" ? "button" : "button primary"} onClick={() => openDialog(dialog)}>
      <Icon name={action === "Pause" ? "pause" : "play"} />
      {action}
    </ActionButton>
  );
}
