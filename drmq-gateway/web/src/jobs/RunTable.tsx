// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import { Table } from "../components/Table";
import { dateTime, elapsed, UNKNOWN } from "../format";
import { errorLine } from "../topics/failure";
import type { Run } from "./api";
import { jobLink } from "./links";
import { attemptName } from "./runs";
import { StateBadge } from "./StateBadge";
import { TaskCell } from "./TaskCell";
import { TaskName } from "./TaskName";

export function RunTable({ runs, empty }: { runs: Run[]; empty: ReactNode }) {
  return (
    <Table
      label="Runs"
      rows={runs}
      rowKey={(run) => [run.topic, run.group, run.job, run.attempt, run.ended_at, run.outcome].join("/")}
      detail={(run) => errorLine(run.error ?? "", run.exit_status !== null)}
      empty={empty}
      isTall
      minWidth={860}
      columns={[
        { title: "Job", cell: (run) => <a href={jobLink(run.topic, run.job, run.group)}><TaskName name={run.id ?? run.job} /></a>, width: "20%" },
        { title: "Task", cell: (run) => <span className="task-and-queue"><TaskCell name={run.task ?? UNKNOWN} /> <small>{run.topic}</small></span>, isWide: true },
        { title: "Ended", cell: (run) => dateTime(run.ended_at), width: "165px", isWide: true },
        { title: "Attempt", cell: (run) => attemptName(run), isNumber: true, width: "100px" },
        { title: "Waited", cell: (run) => elapsed(run.wait_ms), isNumber: true, width: "100px" },
        { title: "Duration", cell: (run) => elapsed(run.duration_ms), isNumber: true, width: "100px" },
        { title: "Outcome", cell: (run) => <StateBadge state={run.outcome} />, width: "130px" },
      ]}
    />
  );
}
