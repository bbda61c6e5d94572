// SPDX-License-Identifier: Apache-2.0
// Copies messages and saves them as a file.
import { getMessages, type Message } from "../api";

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

/** Writes one JSON object per line, oldest first, as drmq-recv --json does. */
export async function saveMessages(topic: string, newestFirst: Message[]) {
  const lines = [];
  for (const message of [...newestFirst].reverse()) lines.push(`${JSON.stringify(await whole(message))}\n`);
  const href = URL.createObjectURL(new Blob(lines, { type: "application/x-ndjson" }));
  Object.assign(document.createElement("a"), { href, download: `${topic}.jsonl` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
