// SPDX-License-Identifier: Apache-2.0
// Numbers and times for display. An unknown value is shown as a dash, never as zero.

export const UNKNOWN = "–";
type Value = number | null | undefined;

const exactFormat = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const compactFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

function known(format: (value: number) => string) {
  return (value: Value) => (value === null || value === undefined ? UNKNOWN : format(value));
}

const threeDigits = (value: number) => String(value >= 100 ? Math.round(value) : Number(value.toPrecision(value < 1 ? 2 : 3)));

export const count = known((value) => exactFormat.format(value));
export const compact = known((value) => compactFormat.format(value < 1 ? Math.round(value * 100) / 100 : value < 10 ? Math.round(value * 10) / 10 : Math.round(value)));
export const rate = known((value) => `${compact(value)}/s`);
export const percent = known((value) => `${Math.round(value * 100)}%`);
export const latency = known((ms) => (ms >= 1000 ? `${threeDigits(ms / 1000)} s` : `${threeDigits(ms)} ms`));

export const bytes = known((value) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${power === 0 ? Math.round(value) : threeDigits(value / 1024 ** power)} ${units[power]}`;
});
export const byteRate = known((value) => `${bytes(value)}/s`);

export const duration = known((ms) => {
  const seconds = Math.round(ms / 1000);
  const pair = (large: number, largeUnit: string, small: number, smallUnit: string) =>
    `${Math.floor(large)} ${largeUnit}${small >= 1 ? ` ${Math.floor(small)} ${smallUnit}` : ""}`;
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return pair(seconds / 60, "min", seconds % 60, "s");
  if (seconds < 86400) return pair(seconds / 3600, "h", (seconds % 3600) / 60, "min");
  return pair(seconds / 86400, "d", (seconds % 86400) / 3600, "h");
});

/** The time that a run took or waited, from microseconds to days. */
export const elapsed = known((ms) => (ms < 60_000 ? latency(ms) : duration(ms)));

const two = (value: number) => String(value).padStart(2, "0");

export function clock(ms: number): string {
  const date = new Date(ms);
  return `${two(date.getHours())}:${two(date.getMinutes())}:${two(date.getSeconds())}`;
}

export const dateTime = known((ms) => {
  const date = new Date(ms);
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())} ${clock(ms)}`;
});

/** The browser's offset from UTC at a time, such as "+05:30". */
export function zoneOffset(ms: number): string {
  const minutes = -new Date(ms).getTimezoneOffset();
  return `${minutes < 0 ? "-" : "+"}${two(Math.floor(Math.abs(minutes) / 60))}:${two(Math.abs(minutes) % 60)}`;
}

/** A duration in its largest unit only. */
export const roughly = known((ms) => duration(ms).split(" ").slice(0, 2).join(" "));

export function ago(ms: number, now: number): string {
  return now - ms < 2000 ? "just now" : `${roughly(now - ms)} ago`;
}

export const plural = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
export const sum = <T>(rows: readonly T[], value: (row: T) => number) => rows.reduce((total, row) => total + value(row), 0);

/** The color of the n-th series, shard or node. */
export const color = (n: number) => `var(--series-${n % 6})`;
