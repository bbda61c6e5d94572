// SPDX-License-Identifier: Apache-2.0
import type { Message } from "../api";
import { MessageRow } from "./MessageRow";

interface Props<M> {
  messages: M[];
  /** A column that takes the place of the key. */
  note?: { title: string; text: (message: M) => string };
}

export function MessageList<M extends Message>({ messages, note }: Props<M>) {
  return (
    <div className="messages">
      <div className="messages-header" aria-hidden="true">
        <span />
        <span className="number">Partition</span>
        <span className="number">Offset</span>
        <span>Time</span>
        <span>{note?.title ?? "Key"}</span>
        <span>Value</span>
        <span className="number">Size</span>
      </div>
      {messages.map((message) => (
        <MessageRow key={`${message.partition}-${message.offset}`} message={message} note={note?.text(message)} />
      ))}
    </div>
  );
}
