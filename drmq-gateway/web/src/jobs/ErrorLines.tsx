// SPDX-License-Identifier: Apache-2.0
import { useState, type ReactNode } from "react";
import { plural, sum } from "../format";
import type { ErrorMessage } from "./failures";

const SHOWN_AT_FIRST = 5;
const SHOWN_MAX = 100;

interface Props {
  messages: ErrorMessage[];
  /** Makes each message a link. */
  linkOf?: (kind: string) => string;
  actionsOf?: (kind: string, jobs: number) => ReactNode;
}

/** Error messages with the number of jobs that have each. */
export function ErrorLines({ messages, linkOf, actionsOf }: Props) {
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  const others = messages.slice(limit);
  const rest = `the other messages, of ${plural(sum(others, (message) => message.count), "job")}`;

  return (
    <div className="error-lines">
      {messages.slice(0, limit).map(({ kind, error, count, varies }, i) => {
        const text = kind ? (error ?? "No error was reported.") : `Rarer messages, such as: ${error ?? "none"}`;
        return (
          <div key={(linkOf && kind) ?? i} className="error-line" role="group" aria-label={text} data-key={kind}>
            {linkOf && kind ? <a href={linkOf(kind)}>{text}</a> : <span>{text}</span>}
            <small>{plural(count, "job")}{kind && varies && ", whose messages vary"}</small>
            {kind && actionsOf?.(kind, count)}
          </div>
        );
      })}
      {others.length > 0 && (limit < SHOWN_MAX ? <button type="button" className="text-button" onClick={() => setLimit(SHOWN_MAX)}>Show {rest}</button> : <small>and {rest}</small>)}
    </div>
  );
}
