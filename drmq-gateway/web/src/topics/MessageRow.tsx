// SPDX-License-Identifier: Apache-2.0
import { Fragment, useMemo, useState } from "react";
import type { Message } from "../api";
import { Icon } from "../components/Icon";
import { bytes, count, dateTime, UNKNOWN } from "../format";
import { content, headersOf, indentJson } from "./content";

const PREVIEW_CHARACTERS = 300;
const SHOWN_CHARACTERS = 100_000;

export function MessageRow({ message, note }: { message: Message; note?: string }) {
  const [isOpen, setOpen] = useState(false);
  const key = useMemo(() => content(message.key, message.key_base64), [message]);
  const value = useMemo(() => content(message.value, message.value_base64), [message]);

  return (
    <details className="message" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <Icon name="right" />
        <span className="number">{message.partition}</span>
        <span className="number">{count(message.offset)}</span>
        <span className="muted">{dateTime(message.timestamp)}</span>
        {note === undefined ? <code>{key.kind === "none" ? UNKNOWN : key.text.slice(0, PREVIEW_CHARACTERS)}</code> : <span>{note}</span>}
        <code className={value.kind === "text" ? undefined : "muted"}>{value.kind === "none" ? "(no value)" : value.text.slice(0, PREVIEW_CHARACTERS)}</code>
        <span className="number muted">{bytes(value.size)}</span>
      </summary>
      {isOpen && (
        <div className="message-body">
          {value.kind !== "none" && <pre tabIndex={0}>{value.text.length > SHOWN_CHARACTERS ? value.text.slice(0, SHOWN_CHARACTERS) : indentJson(value.text)}</pre>}
          {value.kind === "binary" && <small>The value is not UTF-8, so it is shown in hexadecimal.</small>}
          {value.text.length > SHOWN_CHARACTERS && <small>Only the first {count(SHOWN_CHARACTERS)} characters are shown.</small>}
          <dl className="facts">
            {[["Key", key.kind === "none" ? "(none)" : key.text], ...headersOf(message)].map(([name, text], i) => (
              <Fragment key={i}>
                <dt>{name}</dt>
                <dd>
                  <code>{text?.slice(0, SHOWN_CHARACTERS)}</code>
                </dd>
              </Fragment>
            ))}
          </dl>
        </div>
      )}
    </details>
  );
}
