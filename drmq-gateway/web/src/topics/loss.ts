// SPDX-License-Identifier: Apache-2.0
// Estimates what a change of a topic's settings deletes.
import { getUsage, getUsageBefore, type Settings, type Usage } from "../api";
import { bytes, count, plural, sum } from "../format";

const CLEANUP_LOSSES: Record<string, string> = {
  compact: "Each message is deleted if a newer one has the same key.",
  acked: "Each message is deleted once every group has finished it.",
};

/** Assumes that the messages of a partition are of equal size. */
function lossOf({ live_messages, live_bytes, older_messages }: Usage["partitions"][number], bytesMax: number) {
  const [messages, size] = [live_messages ?? 0, live_bytes ?? 0];
  const share = Math.max((older_messages ?? 0) / (messages || 1), 1 - bytesMax / (size || 1));
  return { messages: Math.round(share * messages), size: share * size };
}

export const canDelete = ({ retention_ms, retention_bytes, cleanup }: Settings) => !!(retention_ms || retention_bytes || CLEANUP_LOSSES[cleanup ?? ""]);

/** `changes` has only the settings that change. */
export async function describeLoss({ topic, changes }: { topic: string; changes: Settings }, signal: AbortSignal) {
  const { retention_ms, retention_bytes, cleanup } = changes;
  const byCleanup = CLEANUP_LOSSES[cleanup ?? ""] ?? "";
  if (!retention_ms && !retention_bytes) return { deletes: true, text: byCleanup };

  const usage = await (retention_ms && retention_ms < Date.now() ? getUsageBefore(topic, retention_ms, signal) : getUsage(topic, signal));
  if (usage.live_messages === null) return { deletes: true, text: `A shard does not respond, so it is unknown how much the new limits delete. ${byCleanup}` };
  const losses = usage.partitions.map((partition) => lossOf(partition, retention_bytes ?? Infinity));
  const n = sum(losses, (loss) => loss.messages);
  const byLimits = n === 0 ? "The new limits delete no message now." : `The new limits delete ${retention_bytes ? "about" : "up to"} ${count(n)} of ${plural(usage.live_messages, "message")} now (about ${bytes(sum(losses, (loss) => loss.size))}), whether or not they have been read.`;
  return { deletes: n > 0 || !!byCleanup, text: `${byLimits} ${byCleanup}` };
}
