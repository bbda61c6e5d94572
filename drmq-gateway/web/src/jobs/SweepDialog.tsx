// SPDX-License-Identifier: Apache-2.0
import { useEffect, useRef, useState } from "react";
import { queuePath, request } from "../api";
import { Bar } from "../components/Bar";
import { FormDialog } from "../components/FormDialog";
import { Notice } from "../components/Notice";
import { count, plural, sum } from "../format";
import { errorText, useQuery } from "../hooks";
import type { Responses, Schemas } from "../openapi";
import type { Change, Queue } from "./api";
import { fromEach, queueKey } from "./queues";

/** Retries or deletes the dead letters that match a filter. */
export interface Sweep {
  verb: "Retry" | "Delete";
  queues: Queue[];
  filter: Schemas["LetterFilter"];
}

const post = ({ group, topic }: Queue, verb: Sweep["verb"], body: Schemas["LetterChange"], signal?: AbortSignal) =>
  request<Required<Responses["retryDeadLetters"]>>("POST", `${queuePath(group, topic)}/dead-letters/${verb.toLowerCase()}`, { body, signal });

const countLetters = ({ verb, queues, filter }: Sweep, signal: AbortSignal) =>
  fromEach(queues, async (queue) => [{ ...queue, ...(await post(queue, verb, { filter, dry_run: true }, signal)) }]);

/** Counts first, and changes only the letters that it has counted. Closing the dialog stops it after the current request. */
export function SweepDialog({ sweep, onChange, onClose }: { sweep: Sweep; onChange: (change: Change) => void; onClose: () => void }) {
  const { data } = useQuery(countLetters, sweep, Infinity);
  const [progress, setProgress] = useState<number>();
  const isOpen = useRef(true);
  const parts = data?.rows.filter((part) => part.count > 0) ?? [];
  const total = sum(parts, (part) => part.count);
  const deletes = sweep.verb === "Delete";
  const action = total > 1 ? `${sweep.verb} all ${count(total)}` : sweep.verb;

  useEffect(() => {
    isOpen.current = true;
    return () => void (isOpen.current = false);
  }, []);

  async function run() {
    const done = deletes ? "deleted" : "queued again";
    const reasons = new Set<string>();
    let changed = 0;

    try {
      for (const part of parts) {
        for (let page = { ...part, more: true }; page.more && isOpen.current; ) {
          setProgress(changed);
          page = { ...part, ...(await post(part, sweep.verb, { filter: page.filter })) };
          changed += page.count;
          for (const { ok, explanation, result } of page.results) if (!ok) reasons.add(explanation ?? result);
        }
      }
    } catch (error) {
      if (changed === 0) throw error;
      return onChange({ isComplete: false, text: `At least ${count(changed)} of ${plural(total, "job")} ${done}. ${errorText(error)}` });
    }
    if (changed >= total) return onChange({ isComplete: true, text: `${plural(changed, "job")} ${done}.` });
    if (!isOpen.current) reasons.add("you cancelled");
    const why = [...reasons].join("; ") || "they were retried or deleted in the meantime";
    onChange({ isComplete: false, text: `${count(changed)} of ${plural(total, "job")} ${done}. The others were not: ${why}.` });
  }

  return (
    <FormDialog title={`${action}?`} action={action} isDisabled={total === 0} confirmName={deletes && total > 1 ? String(total) : undefined} onSubmit={run} onClose={onClose}>
      {total === 0 && <p>{data ? "No dead jobs were found." : "Counting the jobs…"}</p>}
      {parts.map((part) => (
        <p key={queueKey(part)}>
          {plural(part.count, "job")} of {part.topic} will be {deletes ? "discarded permanently" : "queued again"}, for the group {part.group} only.
        </p>
      ))}
      <Notice>{data?.problem}</Notice>
      <Notice tone="warn">{data?.rows.some((part) => part.more) && "There was no time to count all dead jobs, so more may match. drmqctl dlq has no such limit."}</Notice>
      {progress !== undefined && <Bar fraction={progress / total} label={count(progress)} />}
    </FormDialog>
  );
}
