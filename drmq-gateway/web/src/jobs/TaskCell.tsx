// SPDX-License-Identifier: Apache-2.0
import { splitLongName } from "./task";
import { TaskName } from "./TaskName";

/** In a table, a long name has its module above its function, because several modules can have such a function. */
export function TaskCell({ name }: { name: string }) {
  const parts = splitLongName(name);
  if (!parts) return <TaskName name={name} />;
  return (
    <span className="task-cell">
      <TaskName name={parts.module} />
      <TaskName name={parts.end} />
    </span>
  );
}
