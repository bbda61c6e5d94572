// SPDX-License-Identifier: Apache-2.0
import { useMemo, useState } from "react";
import type { Message } from "../api";
import { Icon } from "../components/Icon";
import { bytes, count, dateTime, UNKNOWN } from "../format";
import { taskOf } from "../jobs/task";
import { content } from "./content";
import { failureOf } from "./failure";
import { MessageDetails } from "./MessageDetails";

const PREVIEW_CHARACTERS = 300;

export function MessageRow({ message, showsTask }: { message: Message; showsTask: boolean }) {
  const [isOpen, setOpen] = useState(false);
  const key = useMemo(() => content(message.key, message.key_base64), [message]);
  const value = useMemo(() => content(message.value, message.value_base64), [message]);
  const failure = useMemo(() => failureOf(message), [message]);
  const task = useMemo(() => showsTask && taskOf(message.value), [message, showsTask]);

  return (
    <details className="message" data-key={`${message.partition}:${message.offset}`} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <Icon name="right" />
        <span className="number">{message.partition}</span>
        <span className="number">{count(message.offset)}</span>
        <span className="muted">{dateTime(failure?.time ?? message.timestamp)}</span>
        {failure ? (
          <span className="error">{failure.summary.slice(0, PREVIEW_CHARACTERS)}</span>
        ) : (
          <code className={key.kind === "none" ? "absent" : undefined}>{key.kind === "none" ? UNKNOWN : key.text.slice(0, PREVIEW_CHARACTERS)}</code>
        )}
        <code className={value.kind === "text" ? undefined : "muted"}>
          {task ? <strong>{task.slice(0, PREVIEW_CHARACTERS)}</strong> : value.kind === "none" ? "(no value)" : value.text.slice(0, PREVIEW_CHARACTERS)}
        </code>
        <span className="number muted">{bytes(message.full_size ?? value.size)}</span>
      </summary>
      {isOpen && <MessageDetails preview={message} failure={failure} />}
    </details>
  );
}
