// SPDX-License-Identifier: Apache-2.0
// Durations and sizes as drmqctl writes them, such as "7d" and "10G".

export type Units = readonly (readonly [suffix: string, factor: number])[];

export const TIME_UNITS: Units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["m", 60_000], ["s", 1000], ["ms", 1], ["w", 604_800_000], ["y", 31_536_000_000]];
export const SIZE_UNITS: Units = [["T", 2 ** 40], ["G", 2 ** 30], ["M", 2 ** 20], ["K", 2 ** 10], ["", 1]];

/** Uses the largest unit that is exact. Returns "" for null. */
export function writeQuantity(value: number | null, units: Units): string {
  const unit = value === null ? undefined : units.find(([, factor]) => value % factor === 0);
  return value === null || !unit ? "" : `${value / unit[1]}${unit[0]}`;
}

/** Maps a unit as people write it, such as "GiB" or "Days", to the suffix of a table. "M" could be minutes or months. */
function normalize(unit: string, units: Units): string {
  if (units !== TIME_UNITS) return unit.toUpperCase().replace(/I?B$/, "");
  if (unit === "M") return unit;
  return unit.toLowerCase().replace(/^(?:(y)(?:ea)?r|(w)(?:ee)?k|(d)ay|(h)(?:ou)?r|(min)(?:ute)?|(s)ec(?:ond)?)s?$/, "$1$2$3$4$5$6");
}

/** Returns null for "". */
export function readQuantity(text: string, units: Units): number | null {
  if (text.trim() === "") return null;
  const [, digits, suffix = ""] = /^\s*(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*$/.exec(text) ?? [];
  const value = Math.round(Number(digits) * (units.find(([name]) => name === normalize(suffix, units))?.[1] ?? NaN));
  if (!Number.isSafeInteger(value) || value < 1) {
    throw new Error(`"${text}" is not a positive number with one of the units ${units.map(([name]) => name).filter(Boolean).join(", ")}.`);
  }
  return value;
}
