// SPDX-License-Identifier: Apache-2.0
import type { Queue } from "./api";
import { queueKey } from "./queues";

export function QueueSelect({ queues, value, hasAll, onChange }: { queues: Queue[]; value: Queue; hasAll?: boolean; onChange: (queue: Queue) => void }) {
  const options = new Map([...(hasAll ? [{ topic: "", group: "" }] : []), ...queues, value].map(({ topic, group }) => [queueKey({ topic, group }), { topic, group }]));

  return (
    <select aria-label="Queue" value={queueKey(value)} onChange={(event) => onChange(options.get(event.target.value) ?? value)}>
      {[...options].map(([key, { topic, group }]) => (
        <option key={key} value={key}>
          {topic || "All queues"}
          {group && ` (${group})`}
        </option>
      ))}
    </select>
  );
}
