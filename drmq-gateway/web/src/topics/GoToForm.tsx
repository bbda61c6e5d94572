// SPDX-License-Identifier: Apache-2.0
import type { FormEvent } from "react";
import type { MessageQuery } from "../api";
import { dateTime } from "../format";

/** `hasOffset` needs a single partition. The caller must pass a React key that changes with `start`, so that the fields are reset. */
export function GoToForm({ start, hasOffset, onGo }: { start: MessageQuery; hasOffset: boolean; onGo: (start: MessageQuery) => void }) {
  function submit(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    const [time, offset] = [form.get("time"), form.get("offset")];
    event.preventDefault();
    if (offset) onGo({ order: "oldest", offset: Number(offset) });
    else if (time) onGo({ order: "oldest", time: new Date(String(time)).getTime() });
  }

  function clear(event: FormEvent<HTMLInputElement>, other: string) {
    const input = event.currentTarget.form?.elements.namedItem(other);
    if (input instanceof HTMLInputElement) input.value = "";
  }

  return (
    <form className="toolbar" onSubmit={submit}>
      <input name="time" type="datetime-local" step={1} min="1974-01-01T00:00" defaultValue={start.time && dateTime(start.time).replace(" ", "T")} aria-label="From time" title="From this local time" onInput={(event) => clear(event, "offset")} />
      {hasOffset && <input className="short" name="offset" type="number" min={0} defaultValue={start.offset} aria-label="From offset" placeholder="or offset" onInput={(event) => clear(event, "time")} />}
      <button className="button">Go to</button>
    </form>
  );
}
