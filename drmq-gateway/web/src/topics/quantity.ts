// SPDX-License-Identifier: Apache-2.0
// Durations and sizes as drmqctl writes them, such as "7d" and "10G".

type Units = readonly (readonly [suffix: string, factor: number])[];

export const TIME_UNITS: Units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["m", 60_000], ["s", 1000], ["ms", 1]];
export const SIZE_UNITS: Units = [["T", 2 ** 40], ["G", 2 ** 30], ["M", 2 ** 20], ["K", 2 ** 10], ["", 1]];

/** Uses the largest unit that is exact. Returns "" for null. */
export function writeQuantity(value: number | null, units: Units): string {
  const unit = value === null ? undefined : units.find(([, factor]) => value % factor === 0);
  return value === null || !unit ? "" : `${value / unit[1]}${unit[0]}`;
}

/** Returns null for "". */
export function readQuantity(text: string, units: Units): number | null {
  if (text.trim() === "") return null;
  const [, digits, suffix] = /^\s*(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*$/.exec(text) ?? [];
  const value = Math.round(Number(digits) * (units.find(([name]) => name === suffix)?.[1] ?? NaN));
  if (!Number.isSafeInteger(value) || value < 1) {
    throw new Error(`"${text}" is not a positive number with one of the units ${units.map(([name]) => name).filter(Boolean).join(", ")}.`);
  }
  return value;
}
