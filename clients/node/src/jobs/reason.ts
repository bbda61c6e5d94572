// SPDX-License-Identifier: Apache-2.0
// The stored text of an error: the error itself in the first line, then its frames, innermost first, and its causes.
import { inspect, types } from "node:util";

const ERRORS_MAX = 6;
const MORE = "\n  ...";
const FRAME = /^\s+at /;
const size = (text: string) => Buffer.byteLength(text);
// The library's directory, by which its stack frames are recognized. It is undefined in a bundle, where the library and
// the application share one file.
const OWN = /((?:file:\/\/)?\/[^(]*\/)jobs\/reason\.js:/.exec(new Error().stack ?? "")?.[1];

/** Keeps both ends, because a long message often ends with its point. */
function shorten(text: string, limit: number): string {
  const data = Buffer.from(text);
  if (data.length <= limit) return text;
  return `${data.subarray(0, (limit * 2) / 3)} ... ${data.subarray(6 - limit / 3)}`.replace(
    /\ufffd* \.\.\. \ufffd*/,
    " ... ",
  );
}

function headline(error: unknown): string {
  if (!types.isNativeError(error)) return inspect(error, { breakLength: Infinity });
  const { name, message, code } = error as NodeJS.ErrnoException;
  const kind = name === "Error" ? error.constructor.name || name : name;
  const text = message ? `${kind}: ${message}` : kind;
  return typeof code === "string" && !text.includes(code) ? `${text} [${code}]` : text;
}

function related(error: unknown): [label: string, error: unknown][] {
  const found = new Map<unknown, string>();
  for (let next, pending: [string, unknown][] = [["", error]]; (next = pending.pop()) && found.size < 10_000;) {
    if (found.has(next[1])) continue;
    found.set(next[1], next[0]);
    if (!types.isNativeError(next[1])) continue;
    const { cause, errors } = next[1] as AggregateError;
    // The name is tested instead of the class, because a compiler can emit its own SuppressedError for `using`.
    if (next[1].name === "SuppressedError") {
      const { error, suppressed } = next[1] as Error & Record<"error" | "suppressed", unknown>;
      pending.push(["While cleaning up: ", error], ["Including: ", suppressed]);
    }
    if (cause !== undefined) pending.push(["Caused by: ", cause]);
    if (Array.isArray(errors)) for (const member of [...errors].reverse()) pending.push(["Including: ", member]);
  }
  return [...found].map(([one, label]) => [label, one]);
}

function framesOf(error: unknown): { text: string; isLibrary: boolean; isKept?: boolean }[] {
  const lines = types.isNativeError(error) ? String(error.stack).replace(error.message, "").split("\n") : [];
  return lines
    .filter(
      (line, i) =>
        FRAME.test(line) &&
        line !== lines[i - 1] &&
        !(OWN && line.includes(OWN)) &&
        !/node:(async_hooks|internal\/(process|async))/.test(line),
    )
    .map((line) => ({
      text: `\n  ${line.trim().replace(/[^ (]*\/node_modules\/|file:\/\//, "")}`,
      isLibrary: /\/node_modules\/|[ (]node:|<anonymous>\)$/.test(line),
    }));
}

/** If space is short, messages get up to two thirds of it, and the application's frames come before others. */
export function describe(error: unknown, limit: number): string {
  const errors = related(error);
  const extra = errors.length - ERRORS_MAX;
  if (extra > 0) errors.splice(ERRORS_MAX - 1, extra);
  // The errors are dropped before the last one, which is kept because it is the root cause.
  if (extra > 0) errors[ERRORS_MAX - 1][0] = `(${extra} more)\n${errors[ERRORS_MAX - 1][0]}`;
  const parts = errors.map(([label, one]) => ({ head: label + headline(one), frames: framesOf(one) }));
  const ranked = parts.flatMap(({ frames }) =>
    [false, true].flatMap((isLibrary) =>
      frames
        .filter((frame) => frame.isLibrary === isLibrary)
        .map((frame, i) => ({ frame, rank: i + (isLibrary ? 1e6 : 0) })),
    ),
  );
  let left = limit - parts.length * (MORE.length + 1);
  let room = Math.max((left * 2) / 3, left - size(ranked.map(({ frame }) => frame.text).join("")));
  for (const [done, part] of [...parts].sort((a, b) => size(a.head) - size(b.head)).entries()) {
    part.head = shorten(part.head, Math.floor(room / (parts.length - done)));
    room -= size(part.head);
    left -= size(part.head);
  }
  for (const { frame } of ranked.sort((a, b) => a.rank - b.rank)) frame.isKept = (left -= size(frame.text)) >= 0;
  return parts
    .map(
      ({ head, frames }) =>
        head +
        frames.map(({ text, isKept }) => (isKept ? text : "")).join("") +
        (frames.every(({ isKept }) => isKept) ? "" : MORE),
    )
    .join("\n");
}
