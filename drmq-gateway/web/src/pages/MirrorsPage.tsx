// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { listMirrors, mirrorProblem, promoteMirror, type Mirror } from "../admin-api";
import { Badge } from "../components/Badge";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { EntryCard } from "../components/EntryCard";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { ScopeNote } from "../components/ScopeNote";
import { count, duration } from "../format";
import { link, usePoll } from "../hooks";

export function MirrorsPage() {
  const mirrors = usePoll(listMirrors, 2000);
  const [warning, setWarning] = useState<string | null>(null);

  function entry(m: Mirror) {
    const isPromoted = m.state === "promoted";
    const problem = mirrorProblem(m);
    const promote = async (field: (name: string) => string) => setWarning((await promoteMirror(m.topic, field("force") === "yes")).message);
    return (
      <Entry
        key={m.topic}
        name={m.topic}
        href={link("topics", m.topic)}
        badge={<Badge tone={problem ? "bad" : isPromoted ? "neutral" : "good"}>{problem && m.state === "mirroring" ? "interrupted" : m.state}</Badge>}
        facts={[`From ${m.source}`, !isPromoted && `lag ${count(m.lag)}`, !!m.lag_ms && `${duration(m.lag_ms)} behind`, m.report_age_ms !== null && `reported ${duration(m.report_age_ms)} ago`]}
        problem={problem}
        actions={
          !isPromoted && (
            <DialogButton action="Promote" title={`Promote ${m.topic}?`} confirmName={m.topic} needs={[["manage", "topic", m.topic]]} onSubmit={promote} onDone={mirrors.reload}>
              <p>Mirroring stops, and the topic accepts other writers. Stop the producers at the source first.</p>
              <Field label="If it lags or the source is unreachable">
                <select name="force">
                  <option value="no">Do not promote</option>
                  <option value="yes">Promote anyway; messages may be missing</option>
                </select>
              </Field>
            </DialogButton>
          )
        }
      />
    );
  }

  return (
    <>
      <PageHeader title="Mirrors" />
      <ScopeNote of={["topic"]}>Only the topics that you may see are listed.</ScopeNote>
      <Notice tone="warn">{warning}</Notice>
      <EntryCard
        title="Mirrored topics"
        list={mirrors}
        text={(m) => `${m.topic} ${m.source} ${m.state}`}
        rank={(m) => (mirrorProblem(m) ? Number.MAX_SAFE_INTEGER : (m.lag ?? -1))}
        entry={entry}
        empty={<Empty icon="redo" title="No mirrored topics" command="drmq-mirror --from kafka1:9092 --topics 'orders*' --groups '*'" />}
      />
    </>
  );
}
