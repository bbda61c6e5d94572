// SPDX-License-Identifier: Apache-2.0
import { Fragment, useCallback, useMemo, useState } from "react";
import type { Message } from "../api";
import { Notice } from "../components/Notice";
import { count } from "../format";
import { errorText, usePoll } from "../hooks";
import { celeryJob } from "../jobs/celery";
import { content, headersOf, indentJson } from "./content";
import { copyText, whole } from "./export";
import { DEAD_HEADER, type Failure } from "./failure";

const SHOWN_CHARACTERS = 100_000;

export function MessageDetails({ preview, failure, isJob }: { preview: Message; failure: Failure | undefined; isJob?: boolean }) {
  // A list that is reloaded passes an equal message again.
  const [first] = useState(preview);
  const { data, error } = usePoll(
    useCallback((signal: AbortSignal) => whole(first, signal), [first]),
    Infinity,
  );
  const [note, setNote] = useState("");
  const message = data ?? first;
  const key = content(message.key, message.key_base64);
  const value = useMemo(() => content(message.value, message.value_base64), [message]);
  const celery = useMemo(() => celeryJob(message.value), [message]);
  const text = celery ? `${celery.task}\n${celery.call}` : value.text;
  const headers = headersOf(message).filter(([name]) => !(failure || isJob) || !name.startsWith(DEAD_HEADER));

  function copy(text: string, done: string) {
    copyText(text).then(
      () => setNote(done),
      (reason: unknown) => setNote(errorText(reason)),
    );
  }

  return (
    <div className="message-body">
      <Notice>{error}</Notice>
      {failure?.error && (
        <pre className="bad" tabIndex={0} aria-label="Error">
          {failure.error}
        </pre>
      )}
      {value.kind !== "none" && <pre tabIndex={0}>{text.length > SHOWN_CHARACTERS ? text.slice(0, SHOWN_CHARACTERS) : indentJson(text)}</pre>}
      {value.kind === "binary" && <small>The value is not UTF-8, so it is shown in hexadecimal.</small>}
      {text.length > SHOWN_CHARACTERS && <small>Only the first {count(SHOWN_CHARACTERS)} characters are shown.</small>}
      <dl className="facts">
        {[...(failure?.facts ?? []), ["Key", key.kind === "none" ? "(none)" : key.text], ...headers].map(([name, text], i) => (
          <Fragment key={i}>
            <dt>{name}</dt>
            <dd>
              <code>{text?.slice(0, SHOWN_CHARACTERS)}</code>
            </dd>
          </Fragment>
        ))}
      </dl>
      <div className="toolbar">
        <button className="button" disabled={!data || value.kind === "none"} onClick={() => copy(message.value ?? message.value_base64 ?? "", value.kind === "binary" ? "Copied in Base64." : "Copied.")}>
          Copy value
        </button>
        <button className="button" disabled={!data} onClick={() => copy(JSON.stringify(message), "Copied.")}>
          Copy as JSON
        </button>
        <small role="status">{note}</small>
      </div>
    </div>
  );
}
