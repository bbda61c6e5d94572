// SPDX-License-Identifier: Apache-2.0
import { useRef, useState } from "react";
import { queuePath, request } from "../api";
import { Bar } from "../components/Bar";
import { FormDialog } from "../components/FormDialog";
import { Notice } from "../components/Notice";
import { count, plural, sum } from "../format";
import { errorText, useQuery } from "../hooks";
import type { Responses, Schemas } from "../openapi";
import type { Change, Queue } from "./api";
import { ErrorLines } from "./ErrorLines";
import { byCount, loadFailures } from "./failures";
import { fromEach, queueKey } from "./queues";

/** Retries or deletes the dead letters that match a filter. */
export interface Sweep {
  verb: "Retry" | "Delete";
  queues: Queue[];
  filter: Schemas["LetterFilter"];
}

const post = ({ group, topic }: Queue, verb: Sweep["verb"], body: Schemas["LetterChange"], signal?: AbortSignal) =>
  request<Required<Responses["retryDeadLetters"]>>("POST", `${queuePath(group, topic)}/dead-letters/${verb.toLowerCase()}`, { body, signal });

/**
 * Counts the dead letters, and then loads their error messages. In this order, the messages cover every letter that was counted, even one
 * that is newer than the list on the page.
 */
async function countLetters({ verb, queues, filter }: Sweep, signal: AbortSignal) {
  const counted = await fromEach(queues, async (queue) => [{ ...queue, ...(await post(queue, verb, { filter, dry_run: true }, signal)) }]);
  const { task = "", error, kind, since = "", until = "" } = filter;
  const starts = counted.rows.filter((part) => part.count > 0).map(({ topic, group }) => ({ topic, group }));
  const { rows, problem, next } = await loadFailures({ topic: "", group: "", state: "dead", task, error, kind, since: String(since), until: String(until), starts }, signal);
  const messages = rows.flatMap((row) => row.messages).sort(byCount);
  return { rows: counted.rows, problem: counted.problem || problem, messages, hasMoreMessages: next.length > 0 };
}

/**
 * Counts the dead letters first, and then changes only those that it has counted. The Stop button ends the sweep after the current request.
 */
export function SweepDialog({ sweep, onChange, onClose }: { sweep: Sweep; onChange: (change: Change) => void; onClose: () => void }) {
  const { data, error } = useQuery(countLetters, sweep, Infinity);
  const [progress, setProgress] = useState<number>();
  const isStopped = useRef(false);
  const parts = data?.rows.filter((part) => part.count > 0) ?? [];
  const total = sum(parts, (part) => part.count);
  const deletes = sweep.verb === "Delete";
  const action = total > 1 ? `${sweep.verb} all ${count(total)}` : sweep.verb;

  async function run() {
    const done = deletes ? "deleted" : "queued again";
    const reasons = new Set<string>();
    let changed = 0;

    isStopped.current = false;
    try {
      for (const part of parts) {
        for (let page = { ...part, more: true }; page.more && !isStopped.current; ) {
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
    if (isStopped.current) reasons.add("you stopped it");
    const why = [...reasons].join("; ") || "they were retried or deleted in the meantime";
    onChange({ isComplete: false, text: `${count(changed)} of ${plural(total, "job")} ${done}. The others were not: ${why}.` });
  }

  return (
    <FormDialog title={`${action}?`} action={action} isDisabled={total === 0} confirmName={deletes && total > 1 ? String(total) : undefined} onSubmit={run} onStop={() => (isStopped.current = true)} onClose={onClose}>
      {total === 0 && <p>{data ? "No dead jobs were found." : "Counting the jobs…"}</p>}
      {parts.map((part) => (
        <p key={queueKey(part)}>
          {plural(part.count, "job")} of {part.topic} will be {deletes ? "discarded permanently" : "queued again"}, for the group {part.group} only.
        </p>
      ))}
      {!!data?.messages.length && <ErrorLines messages={data.messages} />}
      {data?.hasMoreMessages && <small>There are too many jobs to list the errors of all.</small>}
      <Notice>{error ?? data?.problem}</Notice>
      <Notice tone="warn">{data?.rows.some((part) => part.more) && "There was no time to count all dead jobs, so more may match. drmqctl dlq has no such limit."}</Notice>
      {progress !== undefined && <Bar fraction={progress / total} label={count(progress)} />}
    </FormDialog>
  );
}
