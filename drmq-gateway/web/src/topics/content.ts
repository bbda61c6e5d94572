// SPDX-License-Identifier: Apache-2.0
// Turns the parts of a message into plain text.
import type { HeaderValue, Message } from "../api";

export interface Content {
  kind: "text" | "binary" | "none";
  /** For binary data, its bytes in hexadecimal. */
  text: string;
  size: number;
}

const HEX_BYTES_MAX = 4096;

export function content(text: string | null | undefined, base64?: string): Content {
  if (typeof text === "string") return { kind: "text", text, size: new Blob([text]).size };
  if (base64 === undefined) return { kind: "none", text: "", size: 0 };
  const raw = atob(base64);
  const hex = Array.from(raw.slice(0, HEX_BYTES_MAX), (c) => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
  return { kind: "binary", text: raw.length > HEX_BYTES_MAX ? `${hex} …` : hex, size: raw.length };
}

export function bytesText(value: HeaderValue): string {
  return value === null ? "(null)" : typeof value === "string" ? value : content(null, value.base64).text;
}

export function headersOf({ headers = {} }: Partial<Pick<Message, "headers">>): [name: string, value: string][] {
  if (Array.isArray(headers)) return headers.map(({ key = null, value = null }) => [bytesText(key), bytesText(value)]);
  return Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value): [string, string] => [name, bytesText(value)]));
}

/** Indents a JSON object or array. It works on the text, because parsing would round large numbers. */
export function indentJson(text: string): string {
  try {
    if (typeof JSON.parse(text) !== "object") return text;
  } catch {
    return text;
  }
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, 32))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return depth++, token + newline();
    if (token === "}" || token === "]") return depth--, newline() + token;
    return token === "," ? token + newline() : token === ":" ? ": " : token.trim();
  });
}
