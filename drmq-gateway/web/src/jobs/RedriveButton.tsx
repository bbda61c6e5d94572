// SPDX-License-Identifier: Apache-2.0
import { redrive } from "../api";
import { DialogButton } from "../components/DialogButton";
import { Field } from "../components/Field";
import { count, plural } from "../format";
import { deadLetterTopic } from "../permissions";
import type { Change } from "./api";
import type { QueueRow } from "./queues";

export function RedriveButton({ queue: { group, topic, counts }, onChange }: { queue: QueueRow; onChange: (change: Change) => void }) {
  async function send(field: (name: string) => string) {
    const { redriven, undecodable, skipped, remaining } = await redrive(group, topic, Number(field("limit")), field("all_groups") !== "");
    const problems = `${undecodable ? ` ${count(undecodable)} could not be decoded.` : ""}${skipped ? ` ${count(skipped)} could not be sent.` : ""}`;
    onChange({ isComplete: !problems, text: `Sent ${plural(redriven, "message")} back to ${topic}; ${count(remaining)} left.${problems}` });
  }

  return (
    <DialogButton action="Redrive" title="Redrive dead letters?" needs={[["read", "topic", deadLetterTopic(group, topic)], ["write", "topic", topic]]} onSubmit={send}>
      <p>
        The messages are appended to {topic} again, whether or not they match the filters. Every group that reads {topic} receives them, not only {group}.
      </p>
      <Field label="Number of messages">
        <input name="limit" type="number" min={1} required defaultValue={counts.dead ?? undefined} />
      </Field>
      <label>
        <input type="checkbox" name="all_groups" /> Allow other groups to run them again, and newer values of a compacted topic to be replaced
      </label>
    </DialogButton>
  );
}
