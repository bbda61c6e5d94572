// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import { dateTime } from "../format";
import { useQuery } from "../hooks";
import { listTasks, type Filter, type Queue } from "./api";
import { QueueSelect } from "./QueueSelect";
import { splitLongName } from "./task";

interface Props {
  queues: Queue[];
  hasAll?: boolean;
  filter: Filter;
  /** The rows in view, whose tasks may not have run yet. */
  rows: { task?: string | null }[] | undefined;
  onChange: (change: Partial<Filter>) => void;
  children?: ReactNode;
}

const PERIODS = [["", "Any time"], ["15min", "Last 15 minutes"], ["1h", "Last hour"], ["24h", "Last 24 hours"]];
const CUSTOM = "custom";
const HOUR_MS = 3_600_000;

/** A select cuts off the end of a long name, so the function goes before its module. */
function endFirst(name: string) {
  const parts = splitLongName(name);
  return parts ? `${parts.end} (${parts.module.slice(0, -1)})` : name;
}

export function Filters({ queues, hasAll, filter, rows = [], onChange, children }: Props) {
  const { topic, group, task, since, until } = filter;
  const known = useQuery(listTasks, { topic, group, since: "24h" }, 30_000).data?.tasks ?? [];
  const tasks = [...new Set([...known, ...rows, filter].flatMap((row) => row.task || []))].sort();
  const period = !until && PERIODS.some(([id]) => id === since) ? since : CUSTOM;
  const choosePeriod = (id: string) => onChange({ since: id === CUSTOM ? String((Math.floor(Date.now() / HOUR_MS) - 1) * HOUR_MS) : id, until: "" });

  // The fields' keys include the history entry, so that the fields are reset to its times after Back.
  const visit = String(history.state?.visit);
  const timeField = (name: "since" | "until", label: string) => (
    <label key={`${name} ${visit}`}>
      <small>{label}</small>{" "}
      <input
        type="datetime-local"
        aria-label={label}
        defaultValue={Number(filter[name]) ? dateTime(Number(filter[name])).slice(0, -3).replace(" ", "T") : ""}
        onChange={({ target }) => onChange({ [name]: target.value ? String(Math.max(Date.parse(target.value) || 0, 1)) : name === "since" ? "1" : "" })}
      />
      <small>Not a valid time, so it is not applied</small>
    </label>
  );

  return (
    <div className="toolbar filters">
      <QueueSelect queues={queues} hasAll={hasAll} value={filter} onChange={(queue) => onChange({ ...queue, task: "" })} />
      <select aria-label="Task" value={task} onChange={(event) => onChange({ task: event.target.value })}>
        <option value="">All tasks</option>
        {tasks.map((name) => (
          <option key={name} value={name}>
            {endFirst(name)}
          </option>
        ))}
      </select>
      <select aria-label="Time" value={period} onChange={(event) => choosePeriod(event.target.value)}>
        {[...PERIODS, [CUSTOM, "Between…"]].map(([id, title]) => (
          <option key={id} value={id}>
            {title}
          </option>
        ))}
      </select>
      {period === CUSTOM && timeField("since", "From")}
      {period === CUSTOM && timeField("until", "Until")}
      {children}
    </div>
  );
}
