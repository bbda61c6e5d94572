// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import { DialogButton } from "../components/DialogButton";
import { count } from "../format";
import { deadLetterTopic, type Need } from "../permissions";
import { changeJobs, type Change, type FoundJob, type JobAction, type Queue } from "./api";

interface Props {
  queue: Queue;
  state: FoundJob["state"];
  /** Their positions. */
  jobs: string[];
  /** Such as "Job invoice-7" or "300 jobs". */
  name: string;
  onChange: (change: Change) => void;
  /** More about the jobs, for the dialogs. */
  children?: ReactNode;
}

const ACTIONS: Partial<Record<FoundJob["state"], JobAction[]>> = {
  ready: ["jobs/cancel"],
  pending: ["jobs/cancel"],
  running: ["jobs/cancel"],
  delayed: ["jobs/run", "jobs/cancel"],
  retrying: ["jobs/run", "jobs/cancel"],
  dead: ["dead-letters/retry", "dead-letters/delete"],
};

export const letterNeeds = ({ group, topic }: Queue, deletes: boolean): Need[] =>
  deletes ? [["manage", "topic", deadLetterTopic(group, topic)]] : [["read", "topic", deadLetterTopic(group, topic)], ["write", "topic", topic]];

/** The buttons for one job, or for several in the same state. Without a group, a job can only be cancelled. */
export function JobActions({ queue, state, jobs, name, onChange, children }: Props) {
  const { group, topic } = queue;
  const all = jobs.length > 1 ? ` all ${count(jobs.length)}` : "";
  const actions: Record<JobAction, { action: string; effect: string; needs: Need[] }> = {
    "jobs/run": { action: `Run${all} now`, effect: `become due now, for the group ${group} only.`, needs: [["manage", "group", group]] },
    "jobs/cancel": { action: all ? "Cancel all" : "Cancel job", effect: `not be delivered to any work queue of ${topic} again. The worker of a running job is notified.`, needs: [["write", "topic", topic]] },
    "dead-letters/retry": { action: "Retry", effect: `be queued again in ${topic}, for the group ${group} only.`, needs: letterNeeds(queue, false) },
    "dead-letters/delete": { action: "Delete", effect: "be discarded permanently.", needs: letterNeeds(queue, true) },
  };

  return ACTIONS[state]
    ?.filter((id) => group || id === "jobs/cancel")
    .map((id) => {
      const { action, effect, needs } = actions[id];
      const destroys = id === "jobs/cancel" || id === "dead-letters/delete";
      return (
        <DialogButton
          key={id}
          action={action}
          title={`${action}?`}
          className={destroys ? "button destructive" : "button"}
          confirmName={destroys && all ? topic : undefined}
          needs={needs}
          onSubmit={() => changeJobs(queue, id, jobs, name).then(onChange)}
        >
          <p>
            <bdi>{name}</bdi> will {effect}
          </p>
          {children}
        </DialogButton>
      );
    });
}
