// SPDX-License-Identifier: Apache-2.0
// The last hour, which the nodes keep in steps of ten seconds.
import { useCallback } from "react";
import { getHistory, type History } from "./api";
import { clock } from "./format";
import { usePoll } from "./hooks";
import { STEP_MS } from "./smooth";

/** Nodes that start together do so within this time. */
const START_MS = 30_000;

export const SPANS = [
  [60_000, "1 min"],
  [300_000, "5 min"],
  [900_000, "15 min"],
  [3_600_000, "1 h"],
] as const;
export const DEFAULT_SPAN_MS = 300_000;

export function useHistory(topic?: string) {
  return usePoll(
    useCallback((signal: AbortSignal) => getHistory(topic, signal), [topic]),
    60_000,
  ).data;
}

/** Fills the time before and between the live points from the history. */
export function withHistory<P extends { time_ms: number }>(live: P[], history: P[] = []): P[] {
  const step = (point: P) => Math.ceil(point.time_ms / STEP_MS);
  const covered = new Set(live.map(step));
  const first = live[0]?.time_ms ?? Infinity;
  return [...history.filter((point) => point.time_ms < first || !covered.has(step(point))), ...live].sort((a, b) => a.time_ms - b.time_ms);
}

/** Names the nodes whose figures are missing from the history after `from`. A node forgets them when it stops. */
export function historyGaps(history: History | undefined, from: number): string {
  const start = Math.max(from, (history?.points[0]?.time_ms ?? Infinity) + START_MS);
  const gaps = (history?.nodes ?? []).flatMap(({ id, since_ms }) => (since_ms === null ? `node ${id}` : since_ms > start ? `node ${id} before ${clock(since_ms)}` : []));
  return gaps.length > 0 ? `Earlier parts of the graphs may be too low: they lack ${gaps.join(", ")}.` : "";
}
