// SPDX-License-Identifier: Apache-2.0
// Conversions between JavaScript values and those of the HTTP API.
import { types } from "node:util";

// These describe Temporal's classes by their shape, so that a program needs no declarations of Temporal.
/** Milliseconds, a number with a unit, such as "30s" or "1h", or a Temporal.Duration without months or years. */
export type Duration = number | string | { readonly [Symbol.toStringTag]: "Temporal.Duration" };
/** A Date, a Temporal.Instant or a Temporal.ZonedDateTime. */
export type Time = Date | { readonly epochMilliseconds: number };
export type Bytes = string | { base64: string };

const UNIT_MS = new Map(Object.entries({ ms: 1, s: 1000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 }));
export const APP_HEADER = "x-drmq-app";
export const BATCH_HEADER = "drmq-batch";
/** The $type that takes the place of a result. Its value is the reason. */
export const UNSTORED = "drmq.unstored";
export const GROUP_HEADER = "drmq-result-group";
export const KEEP_HEADER = "drmq-keep-result-ms";
export const PARENT_HEADER = "x-drmq-parent";
export const TASK_HEADER = "drmq-task";
export const SCHEDULE_HEADER = "drmq-schedule";
export const KEEP_MS_MAX = 30 * 86_400_000;
export const DELAY_MS_MAX = 30 * 86_400_000;

/**
 * Returns the class of a Temporal value, such as "Instant". It also recognizes those of another realm or of a polyfill.
 */
export function temporalClass(value: unknown): string | undefined {
  if (typeof value !== "object") return undefined;
  return /^\[object Temporal\.(\w+)\]$/.exec(Object.prototype.toString.call(value))?.[1];
}

export const isTemporalDuration = (value: unknown): value is Extract<Duration, object> =>
  temporalClass(value) === "Duration";

/** Returns NaN for a value that is no duration. A day has 24 hours. */
function lengthOf(name: string, value: Duration): number {
  if (typeof value === "number") return value;
  if (isTemporalDuration(value)) {
    const duration = value as Temporal.Duration;
    if (duration.years || duration.months) {
      throw new RangeError(`${name}: ${value} has no fixed length. Use days instead of months and years`);
    }
    return duration.with({ weeks: 0, days: duration.days + 7 * duration.weeks }).total("milliseconds");
  }
  const [, amount, unit] = /^(\d+(?:\.\d+)?) ?([a-z]+)$/.exec(String(value)) ?? [];
  return Number(amount) * (UNIT_MS.get(unit ?? "") ?? NaN);
}

export function milliseconds(name: string, value: Duration, low = 0, high = Number.MAX_SAFE_INTEGER): number {
  const ms = lengthOf(name, value);
  if (Number.isNaN(ms)) {
    throw new RangeError(`${name}: "${value}" is not a number with one of the units ${[...UNIT_MS.keys()].join(", ")}`);
  }
  if (ms < low || ms > high) throw new RangeError(`${name} must be between ${low} and ${high} ms, not ${value}`);
  return Math.ceil(ms);
}

/**
 * These limit a queue's jobs on all workers together. A worker stores them in the cluster, where they stay until it
 * passes other values, or 0 for no limit.
 */
export interface QueueLimits {
  /** The most jobs that start in a period, such as "10/s" or "100/5min". */
  rate?: string | 0;
  /** The most jobs that run at once. */
  concurrency?: number;
}

/** Fields of a receive request. */
export type Limits = { queue_rate?: string; queue_concurrency?: number };

/** The gateway checks the rate's period and the upper bounds. */
export function limitsOf({ rate, concurrency, ...unknown }: QueueLimits): Limits {
  rejectOptions(unknown);
  if (rate !== undefined && !/^(0|[1-9]\d*\/.+)$/.test(String(rate))) {
    throw new RangeError(`rate must look like "10/s" or "100/5min", or be 0 for no limit, not ${rate}`);
  }
  if (concurrency !== undefined && !(Number.isInteger(concurrency) && concurrency >= 0)) {
    throw new RangeError(`concurrency must be a whole number, or 0 for no limit, not ${concurrency}`);
  }
  return {
    ...(rate !== undefined && { queue_rate: String(rate) }),
    ...(concurrency !== undefined && { queue_concurrency: concurrency }),
  };
}

/** Also for a Date of another realm, which is where Jest runs tests. */
export const isDate = (value: unknown): value is Date => Object.prototype.toString.call(value) === "[object Date]";

/** Whether the value is meant as a time rather than as a duration. `epochMs` rejects one that lacks a time zone. */
export function isTime(value: unknown): value is Time {
  return isDate(value) || (temporalClass(value) !== undefined && !isTemporalDuration(value));
}

export function epochMs(name: string, value: Time): number {
  const ms = isDate(value) ? value.getTime() : value?.epochMilliseconds;
  if (!Number.isFinite(ms)) {
    throw new TypeError(`${name} must be a valid Date, a Temporal.Instant or a Temporal.ZonedDateTime, not ${value}`);
  }
  // The gateway would mistake a much smaller number for a time in seconds, so earlier times are raised to this one.
  return Math.max(ms, 1e12);
}

/** A misspelled option would otherwise be ignored. */
export function rejectOptions(unknown: object): void {
  for (const name in unknown) throw new TypeError(`Unknown option "${name}"`);
}

export function encode(value: unknown, replacer?: typeof exactly): string {
  const text: string | undefined = JSON.stringify(value ?? null, replacer);
  if (text === undefined) throw new TypeError(`A ${typeof value} cannot be written as JSON`);
  return text;
}

// TypeScript has no declarations of these functions.
const { rawJSON, isRawJSON } = JSON as unknown as { rawJSON(text: string): object; isRawJSON(value: object): boolean };

/** Returns the class of an object whose content JSON would omit, or would write with a field for each element. */
function lostClass(value: object): string | undefined {
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  if (tag === "Object" || tag === "Array" || types.isBoxedPrimitive(value) || isRawJSON(value)) return undefined;
  if (ArrayBuffer.isView(value)) return tag;
  return ["Map", "Set", "Error"].includes(tag) || Object.keys(value).length === 0 ? tag : undefined;
}

const isLargeInteger = (value: unknown): value is number => Number.isInteger(value) && !Number.isSafeInteger(value);

function adviceFor(value: unknown): string {
  if (ArrayBuffer.isView(value)) return "Convert it to an array, or to a string such as Base64";
  return typeof value === "function" ? "Leave it out" : "Convert it to an array, a plain object or a string";
}

function exactly(this: Record<string, unknown>, key: string, value: unknown): unknown {
  if (typeof value === "bigint") return rawJSON(String(value));
  // The number is written with an exponent, because parseData() would otherwise turn it into a BigInt.
  if (isLargeInteger(value)) return rawJSON(value.toExponential());
  let lost;
  if (typeof value === "number") lost = Number.isFinite(value) ? undefined : String(value);
  else if (value === null) lost = isDate(this[key]) ? "Invalid Date" : undefined;
  else if (typeof value === "function" || typeof value === "symbol") lost = `A ${typeof value}`;
  else if (typeof value === "object") lost = Buffer.isBuffer(this[key]) ? "Buffer" : lostClass(value);
  if (lost === undefined) return value;
  const place = key ? ` in the field ${encode(key)}` : "";
  throw new TypeError(`${lost}${place} cannot be written as JSON. ${adviceFor(this[key])}`);
}

/** Whether `exactly` would change nothing. This check is several times as fast as JSON.stringify with a replacer. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean" || value === undefined;
  if (value === null) return true;
  if (depth > 200 || "toJSON" in value || Symbol.toStringTag in value) return false;
  if (Array.isArray(value)) return value.every((item) => isPlain(item, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  let isEmpty = true;
  for (const key in value) {
    if (!isPlain((value as Record<string, unknown>)[key], depth + 1)) return false;
    isEmpty = false;
  }
  return !isEmpty || !lostClass(value);
}

/** Like `encode`, for the data, the result or the progress of a job. It rejects a value whose content would be lost. */
export const encodeData = (value: unknown): string => encode(value, isPlain(value, 0) ? undefined : exactly);

const LARGE_INTEGER = /(?:^|[:,[\s-])(?:9|\d\d)\d{15}/;
// A quick test before LARGE_INTEGER. V8 searches for this spelled-out pattern much faster.
const SIXTEEN_DIGITS = new RegExp("\\d".repeat(16));

/** Like JSON.parse, for the data or the result of a job. An integer that a number cannot hold becomes a BigInt. */
export function parseData(text: string): unknown {
  if (!SIXTEEN_DIGITS.test(text) || !LARGE_INTEGER.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value: unknown, { source = "" }: { source?: string } = {}) =>
    !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value,
  );
}

/** Returns the string that an object such as a Date or an ObjectId gives for itself. */
export function ownText(value: object): string | undefined {
  const { toJSON, toString } = value as Record<string, unknown>;
  // Arrays and typed arrays are excluded, because different ones can have the same toString().
  if (Array.isArray(value) || ArrayBuffer.isView(value)) return undefined;
  const method = typeof toJSON === "function" ? toJSON : toString;
  const text: unknown = typeof method === "function" ? method.call(value) : undefined;
  // This compares the texts, because an object of another realm inherits another toString().
  return typeof text === "string" && text !== Object.prototype.toString.call(value) ? text : undefined;
}

/** Returns an id or a key as the gateway stores it. */
export function asText(value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined;
  if (typeof value === "object") return ownText(value) ?? encode(value);
  return typeof value === "string" || typeof value === "bigint" ? String(value) : encode(value);
}

/**
 * Returns the value as the text of an id or a key. It rejects a value whose content JSON omits, such as a Map or a
 * Promise, because all such jobs would get the same id or key.
 */
export function asId(value: unknown, role = "an id"): string | undefined {
  const text = asText(value);
  if (typeof value === "string" || (text !== "{}" && text !== "null")) return text;
  if (text === "{}" && (Object(value).constructor?.name ?? "Object") === "Object") return text;
  throw new TypeError(`${String(value)} cannot be ${role}, because its JSON is ${text}. Pass a string`);
}

/** Returns the id that a job was sent with. `prefix` is what its task adds to an id. */
export function withoutPrefix(id: string | null | undefined, prefix: string): string | undefined {
  return id?.startsWith(prefix) ? id.slice(prefix.length) : (id ?? undefined);
}

/** Returns the reason if a job has succeeded, but its result could not be stored. */
export function unstored(json: unknown): string | undefined {
  const { $type, value } = Object(json);
  return $type === UNSTORED ? String(value) : undefined;
}

/** A command can print anything, so a result that is not JSON stays a string or a Buffer. */
export function decodeResult(value: Bytes): unknown {
  if (typeof value !== "string") return Buffer.from(value.base64, "base64");
  try {
    return parseData(value);
  } catch {
    return value;
  }
}

export function decodeText(value: Bytes): string {
  return typeof value === "string" ? value : Buffer.from(value.base64, "base64").toString();
}

/** Removes and returns the first items of `list`: at least one, and as many as fit into a request. */
export function takeBatch<T>(list: T[], maxBytes: number, text: (item: T) => string): T[] {
  let n = 0;
  for (let size = 0; n < Math.min(list.length, 1000); n++) {
    size += Buffer.byteLength(text(list[n]));
    if (n > 0 && size > maxBytes) break;
  }
  return list.splice(0, n);
}

/** Masks tokens and passwords in a text that may quote a setting. */
export function withoutSecrets(text: string): string {
  return text
    .replace(/(drmq_[\da-f]{16}_|\beyJ[\w-]*\.)[\w.-]+/g, "$1***")
    .replace(/(:\/\/[^\s:/]*:)\S*@/g, "$1***@")
    .replace(/(password *= *)('[^']*'|[^\s&]+)/gi, "$1***");
}

/** Errors quote the data of jobs, so a log shows their control characters as escapes. */
export function printable(text: string): string {
  return text.replace(/[^\P{Cc}\t\n]/gu, (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
