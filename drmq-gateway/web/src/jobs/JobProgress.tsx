// SPDX-License-Identifier: Apache-2.0
import { Bar } from "../components/Bar";

function parse(text: string): { done?: unknown; total?: unknown; message?: unknown } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

/** A worker can report any text. One that does not follow the convention is shown as it is. */
export function JobProgress({ text }: { text: string }) {
  const { done, total, message } = parse(text);
  const note = typeof message === "string" ? message : "";

  if (typeof done !== "number") return <p>Progress: {note || text}</p>;
  if (typeof total !== "number") return <p>Progress: {[`${done} done`, note].filter(Boolean).join(" · ")}</p>;
  return (
    <p>
      <Bar fraction={Math.max(done / total, 0)} label={`${done} of ${total}`} /> {note}
    </p>
  );
}
