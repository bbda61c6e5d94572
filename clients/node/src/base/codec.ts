// SPDX-License-Identifier: Apache-2.0
// Writes the arguments and results of tasks as JSON. A value that JSON lacks becomes {"$type": NAME, "value": JSON}.
// A Temporal value also has "temporal": [CLASS, TEXT], from which Node restores it exactly. Python reads the other
// fields.
import { isDate, temporalClass } from "./values.js";

/** A class whose instances have the type T. */
export type Class<T> = abstract new (...args: never[]) => T;

const same = (value: unknown) => value;

function parseDate(text: string): Date {
  const date = new Date(/(Z|[+-]\d\d:\d\d)$/.test(text) ? text : `${text}Z`);
  if (Number.isNaN(date.getTime())) throw new TypeError(`"${text}" is not a time`);
  return date;
}

const NO_SUFFIX = { timeZoneName: "never", calendarName: "never" } as const;
/** The name of the type that each class of Temporal has for Python. */
const TEMPORAL_TYPES = new Map([
  ["Instant", "datetime"],
  ["ZonedDateTime", "datetime"],
  ["PlainDateTime", "datetime"],
  ["PlainDate", "date"],
  ["PlainTime", "Temporal.PlainTime"],
  ["PlainYearMonth", "Temporal.PlainYearMonth"],
  ["PlainMonthDay", "Temporal.PlainMonthDay"],
  ["Duration", "Temporal.Duration"],
]);

/** Returns the tagged JSON of a Temporal value, or undefined if the value is not one. */
function encodeTemporal(value: object): object | undefined {
  const name = temporalClass(value);
  const $type = name && TEMPORAL_TYPES.get(name);
  if (!$type) return undefined;
  return { $type, value: (value as Temporal.ZonedDateTime).toString(NO_SUFFIX), temporal: [name, String(value)] };
}

function decodeTemporal(json: unknown): unknown {
  const [name, text] = Array.isArray(json) ? json : [];
  if (!TEMPORAL_TYPES.has(name)) throw new TypeError(`${JSON.stringify(json)} is not a Temporal value`);
  return Temporal[name as "Instant"].from(text);
}

/**
 * Whether this JSON certainly contains no "$type", so that `decode` would only copy its value. Text with a Unicode
 * escape does not qualify, because the escape could spell a character of the tag.
 */
export const hasNoTags = (text: string) => !text.includes("$type") && !text.includes("\\u00");

export class Codec {
  readonly #encoders: [name: string, matches: (value: object) => boolean, encode: (value: never) => unknown][] = [
    // These checks also hold for the objects of another realm, which is where Jest runs tests.
    ["datetime", isDate, (date: Date) => date.toISOString()],
    [
      "bytes",
      (value) => Object.prototype.toString.call(value) === "[object Uint8Array]",
      (bytes: Uint8Array) => Buffer.from(bytes).toString("base64"),
    ],
  ];

  readonly #decoders = new Map<unknown, (value: never) => unknown>([
    ["datetime", parseDate],
    ["bytes", (text: string) => Buffer.from(text, "base64")],
    ["bigint", BigInt],
    ["object", Object.fromEntries],
    ["date", same],
    ["uuid", same],
    ["decimal", same],
    ["drmq.model", same], // a dataclass or a Pydantic model
  ]);

  register<T, Json>(name: string, type: Class<T>, encode: (value: T) => Json, decode: (json: Json) => T): void {
    if (name === "object") throw new TypeError('The type name "object" is reserved');
    this.#encoders.unshift([name, (value) => value instanceof type, encode]);
    this.#decoders.set(name, decode);
  }

  /** Throws a TypeError for a value that would arrive as something else, such as a Map or NaN. */
  encode(value: unknown, depth = 0): unknown {
    if (typeof value === "bigint") return { $type: "bigint", value: String(value) };
    if (typeof value === "function" || typeof value === "symbol") {
      throw new TypeError(`A ${typeof value} cannot be written as JSON`);
    }
    if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${value} cannot be written as JSON`);
    if (typeof value !== "object" || value === null) return value;
    if (depth > 200) throw new TypeError("The value contains itself, or is nested too deeply");
    if (Array.isArray(value)) return value.map((item) => this.encode(item, depth + 1));
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype === null || Object.getPrototypeOf(prototype) === null) {
      const copy: Record<string, unknown> = { ...value };
      for (const key in copy) {
        const item = copy[key];
        if (typeof item === "string" || Number.isFinite(item) || !Object.hasOwn(copy, key)) continue;
        copy[key] = this.encode(item, depth + 1);
      }
      if (!("$type" in value)) return copy;
      return { $type: "object", value: Object.entries(copy).filter(([, item]) => item !== undefined) };
    }
    for (const [name, matches, encode] of this.#encoders) {
      if (matches(value)) return { $type: name, value: this.encode(encode(value as never), depth + 1) };
    }
    const temporal = encodeTemporal(value);
    if (temporal) return temporal;
    throw new TypeError(
      `The type ${value.constructor.name} cannot be written as JSON. Convert it, or call app.registerType()`,
    );
  }

  decode(json: unknown): unknown {
    if (typeof json !== "object" || json === null) return json;
    if (Array.isArray(json)) return json.map((item) => this.decode(item));
    if (!("$type" in json)) {
      const copy: Record<string, unknown> = { ...json };
      for (const key of Object.keys(copy)) {
        if (typeof copy[key] === "object") copy[key] = this.decode(copy[key]);
      }
      return copy;
    }
    if ("temporal" in json) return decodeTemporal(json.temporal);
    const decode = this.#decoders.get(json.$type);
    if (!decode) throw new TypeError(`The type ${JSON.stringify(json.$type)} is unknown. Call app.registerType()`);
    return decode(this.decode((json as { value?: unknown }).value) as never);
  }
}
