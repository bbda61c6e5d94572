// SPDX-License-Identifier: Apache-2.0
// Copies messages and saves them as a file.
import { getMessages, type Message, type MessageQuery } from "../api";

/** Fetches the rest of a message of which a list has only the start. */
export async function whole(message: Message, signal?: AbortSignal): Promise<Message> {
  const { topic, partition, offset, full_size } = message;
  if (full_size === undefined) return message;
  const [found] = (await getMessages(topic, { order: "oldest", partition, offset, limit: 1 }, signal)).messages;
  if (found?.offset !== offset) throw new Error(`The message at offset ${offset} of partition ${partition} has been deleted.`);
  return found;
}

export async function copyText(text: string) {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // A page that came over plain HTTP has only the older interface.
  const onCopy = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", onCopy);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", onCopy);
  if (!isCopied) throw new Error("The browser did not allow copying.");
}

/** The file is built in the browser's memory. */
const EXPORT_MESSAGES_MAX = 100_000;
const EXPORT_CHARACTERS_MAX = 100_000_000;
/** The gateway's limit. */
const REQUEST_MESSAGES_MAX = 1000;

/**
 * Saves the messages that match `query` as JSON lines, oldest first, as drmq-recv --json writes them. At a limit, it
 * keeps those that come first in the query's order. Returns how many it has saved, and whether those are all.
 */
export async function saveMessages(topic: string, query: MessageQuery, signal: AbortSignal, onProgress: (n: number) => void) {
  const lines = [];
  let [size, left] = [0, query.max_scanned ?? Number.MAX_SAFE_INTEGER];
  let cursor: string | undefined;

  do {
    const limit = Math.min(REQUEST_MESSAGES_MAX, EXPORT_MESSAGES_MAX - lines.length);
    const part = await getMessages(topic, { ...query, cursor, limit, max_scanned: left }, signal);
    for (const message of part.messages) {
      const line = `${JSON.stringify(message)}\n`;
      lines.push(line);
      size += line.length;
    }
    left -= part.scanned;
    cursor = part.next_cursor ?? undefined;
    onProgress(lines.length);
  } while (cursor !== undefined && left > 0 && lines.length < EXPORT_MESSAGES_MAX && size < EXPORT_CHARACTERS_MAX);

  download(topic, query.order === "newest" ? lines.reverse() : lines);
  return { saved: lines.length, isComplete: cursor === undefined, order: query.order };
}

export async function savePage(topic: string, newestFirst: Message[], signal: AbortSignal) {
  const lines = [];
  for (const message of newestFirst) lines.push(`${JSON.stringify(await whole(message, signal))}\n`);
  download(topic, lines.reverse());
  return { saved: lines.length, isComplete: true };
}

function download(topic: string, lines: string[]) {
  const href = URL.createObjectURL(new Blob(lines, { type: "application/x-ndjson" }));
  Object.assign(document.createElement("a"), { href, download: `${topic}.jsonl` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
