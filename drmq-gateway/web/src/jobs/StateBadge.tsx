// SPDX-License-Identifier: Apache-2.0
import { Badge, type Tone } from "../components/Badge";

const TONES: Record<string, Tone> = { done: "good", succeeded: "good", dead: "bad", failed: "bad", stuck: "bad", retrying: "warn", expired: "warn", cancelled: "neutral", gone: "neutral" };

/** The state of a job or a batch, or the outcome of a run. */
export function StateBadge({ state }: { state: string }) {
  return <Badge tone={TONES[state] ?? "info"}>{state === "ready" ? "waiting" : state}</Badge>;
}
