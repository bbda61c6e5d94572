// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { setPaused } from "../api";
import { ActionButton } from "../components/ActionButton";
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
  const [isOpen, setOpen] = useState(false);

  async function submit(field: (name: string) => string) {
    for (const topic of field("topic") ? [field("topic")] : topics) await setPaused(group, topic, action === "Pause");
    onDone();
  }

  return (
    <>
      {topics.length > 0 && (
        <ActionButton needs={[["manage", "group", group]]} className={action === "Pause" ? "button" : "button primary"} onClick={() => setOpen(true)}>
          <Icon name={action === "Pause" ? "pause" : "play"} />
          {action}
        </ActionButton>
      )}
      {isOpen && (
        <FormDialog title={`${action} ${group}?`} action={action} onSubmit={submit} onClose={() => setOpen(false)}>
          <p>{action === "Pause" ? "Members keep the messages that they hold, and get no more until the group is resumed." : "Members receive messages again."}</p>
          {topics.length > 1 && (
            <Field label="Topic">
              <select name="topic">
                <option value="">All topics</option>
                {topics.map((topic) => (
                  <option key={topic}>{topic}</option>
                ))}
              </select>
            </Field>
          )}
        </FormDialog>
      )}
    </>
  );
}
