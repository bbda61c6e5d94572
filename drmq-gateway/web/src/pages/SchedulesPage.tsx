// SPDX-License-Identifier: Apache-2.0
import { changeSchedule, listSchedules, removeSchedule, type Schedule } from "../admin-api";
import { Badge } from "../components/Badge";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { EntryCard } from "../components/EntryCard";
import { PageHeader } from "../components/PageHeader";
import { count, dateTime, duration, plural } from "../format";
import { usePoll } from "../hooks";
import { AddScheduleButton } from "../jobs/AddScheduleButton";
import type { Need } from "../permissions";
import { useSession } from "../session";

export function SchedulesPage() {
  const schedules = usePoll(listSchedules, 2000);
  const { session } = useSession();
  const { reload } = schedules;

  function entry(s: Schedule) {
    const needs: Need[] = [[s.owner === session?.user ? "write" : "manage", "topic", s.topic]];
    const isPaused = s.state === "paused";
    return (
      <Entry
        key={s.name}
        name={s.name}
        badge={<Badge tone={s.state === "active" ? "good" : isPaused ? "warn" : "bad"}>{s.state}</Badge>}
        facts={[
          `To ${s.topic}`,
          s.cron === null ? `every ${duration(s.every_ms)}` : `${s.cron} (${s.zone})`,
          s.next !== null && `next ${dateTime(s.next)}`,
          s.last !== null && `last ${dateTime(s.last)}`,
          !!s.last_state && `last job: ${s.last_state}`,
          s.fired !== null && `fired ${plural(s.fired, "time")}`,
          !!s.missed && `missed ${count(s.missed)}`,
          !!s.no_overlap && "no overlap",
          !!s.skipped && `skipped ${count(s.skipped)}`,
          !!s.unfinished_job && `job ${s.unfinished_job} is unfinished`,
        ]}
        problem={s.problem}
        actions={
          <>
            <DialogButton action="Run now" title={`Run ${s.name}?`} needs={[["write", "topic", s.topic]]} onSubmit={() => changeSchedule(s.name, "run")} onDone={reload}>
              <p>Its message is appended to {s.topic} once more.</p>
            </DialogButton>
            <DialogButton action={isPaused ? "Resume" : "Pause"} title={`${isPaused ? "Resume" : "Pause"} ${s.name}?`} needs={needs} onSubmit={() => changeSchedule(s.name, isPaused ? "resume" : "pause")} onDone={reload}>
              <p>Occurrences during a pause are skipped.</p>
            </DialogButton>
            <DialogButton action="Remove" title={`Remove ${s.name}?`} className="button destructive" needs={needs} onSubmit={() => removeSchedule(s.name)} onDone={reload}>
              <p>The messages that it has appended stay.</p>
            </DialogButton>
          </>
        }
      >
        {s.value && <pre>{s.value}</pre>}
      </Entry>
    );
  }

  return (
    <>
      <PageHeader title="Schedules">
        <AddScheduleButton onDone={reload} />
      </PageHeader>
      <EntryCard
        title="Recurring jobs"
        list={schedules}
        text={(s) => `${s.name} ${s.topic} ${s.state}`}
        rank={(s) => (s.problem ? 2 : ["dead", "declined"].includes(s.last_state ?? "") ? 1 : 0)}
        entry={entry}
        empty={<Empty icon="clock" title="No schedules" command="drmqctl schedules add nightly reports --cron '0 3 * * *' --value build" />}
      />
    </>
  );
}
