// SPDX-License-Identifier: Apache-2.0
import { sum } from "../format";
import type { Sample, Traffic } from "../telemetry";

const IDLE: Traffic = { messages_in: 0, bytes_in: 0, messages_out: 0, bytes_out: 0 };

/**
 * Returns a function that looks up a topic's rates. A sample names only the busiest topics, and nodes count only
 * `metrics.partitions` partitions separately. Another topic is idle if the named ones account for all traffic;
 * otherwise its rates are unknown.
 */
export function trafficIn(sample: Sample | undefined): (topic: string) => Traffic | undefined {
  if (!sample) return () => undefined;
  const named = new Map(sample.topics.map((topic) => [topic.name, topic]));
  const total = sample.point.messages_in + sample.point.messages_out;
  // The feed rounds to six digits.
  const isComplete = total - sum(sample.topics, (t) => t.messages_in + t.messages_out) <= total * 1e-5;
  return (topic) => named.get(topic) ?? (isComplete ? IDLE : undefined);
}
