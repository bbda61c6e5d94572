// SPDX-License-Identifier: Apache-2.0
import { useState, type ReactNode } from "react";
import { plural, sum } from "../format";
import type { ErrorMessage } from "./failures";

const SHOWN_AT_FIRST = 5;
const SHOWN_MAX = 100;

interface Props {
  messages: ErrorMessage[];
  /** Makes each message a link. */
  linkOf?: (message: ErrorMessage) => string;
  actionsOf?: (message: ErrorMessage) => ReactNode;
}

/** Error messages with the number of jobs that have each. */
export function ErrorLines({ messages, linkOf, actionsOf }: Props) {
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  const others = messages.slice(limit);
  const rest = `${plural(others.length, "other message")}, of ${plural(sum(others, (message) => message.count), "job")}`;

  return (
    <div className="error-lines">
      {messages.slice(0, limit).map((message, i) => {
        const text = message.error ?? "No error was reported.";
        return (
          <div key={linkOf ? message.kind : i} className="error-line" role="group" aria-label={text} data-key={message.kind}>
            {linkOf ? <a href={linkOf(message)}>{text}</a> : <span>{text}</span>}
            <small>{plural(message.count, "job")}{message.varies && ", whose messages vary"}</small>
            {actionsOf?.(message)}
          </div>
        );
      })}
      {others.length > 0 && (limit < SHOWN_MAX ? <button type="button" className="text-button" onClick={() => setLimit(SHOWN_MAX)}>Show {rest}</button> : <small>and {rest}</small>)}
    </div>
  );
}
