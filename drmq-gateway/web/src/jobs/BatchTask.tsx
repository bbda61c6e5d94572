// SPDX-License-Identifier: Apache-2.0
import { UNKNOWN } from "../format";
import { useQuery } from "../hooks";
import { loadBatchTask } from "./batches";
import { viewLink } from "./links";
import { TaskCell } from "./TaskCell";

/** A table renders only the rows in view, so only their tasks are loaded. */
export function BatchTask({ topic, batch, group }: { topic: string; batch: string; group: string }) {
  const { data: task, error } = useQuery(loadBatchTask, { topic, batch, group }, Infinity);

  if (!task) return <span title={error}>{UNKNOWN}</span>;
  return <a href={viewLink("task", { topic, group, task })} title="The task of its first job"><TaskCell name={task} /></a>;
}
