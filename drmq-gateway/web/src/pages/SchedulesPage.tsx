// SPDX-License-Identifier: Apache-2.0
import { changeSchedule, listSchedules, removeSchedule, type Schedule } from "../admin-api";
import { ActionButton } from "../components/ActionButton";
import { Badge } from "../components/Badge";
import { DialogButton } from "../components/DialogButton";
import { openDialog } from "../components/DialogHost";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { EntryCard } from "../components/EntryCard";
import { PageHeader } from "../components/PageHeader";
import { ScopeNote } from "../components/ScopeNote";
import { count, dateTime, duration, plural } from "../format";
import { usePoll } from "../hooks";
import { jobLink } from "../jobs/links";
import { isReadable } from "../jobs/queues";
import { ScheduleDialog } from "../jobs/ScheduleDialog";
import { hasFailed } from "../jobs/schedules";
import type { Need } from "../permissions";
import { useSession } from "../session";

export function SchedulesPage() {
  const schedules = usePoll(listSchedules, 2000);
  const { session } = useSession();
  const { reload } = schedules;
  const edit = (schedule?: Schedule) => openDialog((onClose) => <ScheduleDialog schedule={schedule} onDone={reload} onClose={onClose} />);

  function entry(s: Schedule) {
    const needs: Need[] = [[s.owner === session?.user ? "write" : "manage", "topic", s.topic]];
    const isPaused = s.state === "paused";
    return (
      <Entry
        key={s.name}
        name={s.name}
        badge={
          <>
            <Badge tone={s.state === "active" ? "good" : isPaused ? "warn" : "bad"}>{s.state}</Badge>
            {hasFailed(s) && <Badge tone="bad">last job failed</Badge>}
            {s.last_state === "retrying" && <Badge tone="warn">last job is retrying</Badge>}
          </>
        }
        facts={[
          `To ${s.topic}`,
          s.cron === null ? `every ${duration(s.every_ms)}` : `${s.cron} (${s.zone})`,
          s.next !== null && `next ${dateTime(s.next)}`,
          s.last !== null && `last ${dateTime(s.last)}`,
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
            {/* Edit is hidden from a user who cannot read the message, because saving would replace it with an empty one. */}
            {s.headers && <ActionButton needs={[...needs, ["write", "topic", s.topic]]} onClick={() => edit(s)}>Edit</ActionButton>}
            <DialogButton action={isPaused ? "Resume" : "Pause"} title={`${isPaused ? "Resume" : "Pause"} ${s.name}?`} needs={needs} onSubmit={() => changeSchedule(s.name, isPaused ? "resume" : "pause")} onDone={reload}>
              <p>Occurrences during a pause are skipped.</p>
            </DialogButton>
            <DialogButton action="Remove" title={`Remove ${s.name}?`} className="button destructive" needs={needs} onSubmit={() => removeSchedule(s.name)} onDone={reload}>
              <p>The messages that it has appended stay.</p>
            </DialogButton>
          </>
        }
      >
        {s.last_state && (
          <small>
            Last job: {s.last_job && isReadable(s) ? <a className={hasFailed(s) ? "failed" : undefined} href={jobLink(s.topic, s.last_job)}>{s.last_job}, {s.last_state}</a> : s.last_state}
          </small>
        )}
        {s.value && <pre>{s.value}</pre>}
      </Entry>
    );
  }

  return (
    <>
      <PageHeader title="Schedules">
        <ActionButton needs={[["write", "topic"]]} className="button primary" onClick={() => edit()}>
          Add schedule
        </ActionButton>
      </PageHeader>
      <ScopeNote of={["topic"]}>Only the schedules of topics that you may see are listed.</ScopeNote>
      <EntryCard
        title="Recurring jobs"
        list={schedules}
        text={(s) => `${s.name} ${s.topic} ${s.state}`}
        rank={(s) => (s.problem ? 2 : hasFailed(s) ? 1 : 0)}
        entry={entry}
        empty={<Empty icon="clock" title="No schedules" command="drmqctl schedules add nightly reports --cron '0 3 * * *' --value build" />}
      />
    </>
  );
}
