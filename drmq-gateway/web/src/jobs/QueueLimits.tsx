// SPDX-License-Identifier: Apache-2.0
import { getGroupSettings } from "../api";
import { UNKNOWN } from "../format";
import { useQuery } from "../hooks";
import type { Schemas } from "../openapi";
import type { Queue } from "./api";

const describe = ({ rate, concurrency, fair }: Schemas["QueueSettingsChange"] = {}) => [/^[1-9]|^0\./.test(rate ?? "") && rate, Number(concurrency) > 0 && `${concurrency} at once`, fair && "fair"];
const join = (parts: unknown[]) => parts.filter(Boolean).join(", ");

/** A table renders only the rows in view, so only their settings are loaded. */
export function QueueLimits({ topic, group }: Queue) {
  const { data, error } = useQuery(getGroupSettings, group, 15_000);

  if (!data) return <span title={error}>{UNKNOWN}</span>;
  const shared = join([...describe(data), Number(data.per_key) > 0 && `${data.per_key} per key`]);
  const text = join([...describe(data.queues.find((queue) => queue.topic === topic)), shared && `group: ${shared}`]);
  return text ? <span title={text}>{text}</span> : <span className="muted">none</span>;
}
