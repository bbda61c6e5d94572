// SPDX-License-Identifier: Apache-2.0

export interface Timed {
  time_ms: number;
  /** The length of the period that a point of the history stands for. */
  span_ms?: number;
}

export const STEP_MS = 10_000;
const SAMPLE_MS = 1000;

type Reader<P> = (point: P) => number | null | undefined;

/** Gives each live point the mean of its last ten seconds, which is what a point of the history has. */
export function smooth<P extends Timed>(points: P[], value: Reader<P>): Reader<P> {
  const means = new Map<P, number>();
  let recent: { end: number; span: number; y: number }[] = [];
  for (const point of points) {
    const y = value(point);
    if (typeof y !== "number") continue;
    const start = point.time_ms - STEP_MS;
    recent = [...recent.filter(({ end }) => end > start - STEP_MS), { end: point.time_ms, span: point.span_ms ?? SAMPLE_MS, y }];
    let [total, covered] = [0, 0];
    for (const part of [...recent].reverse()) {
      const weight = Math.min(part.span, STEP_MS - covered);
      total += weight * part.y;
      covered += weight;
    }
    means.set(point, point.span_ms ? y : total / covered);
  }
  return (point) => means.get(point);
}
