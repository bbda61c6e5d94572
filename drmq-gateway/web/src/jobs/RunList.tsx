// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { Pager, usePages } from "../components/Pager";
import { Segments } from "../components/Segments";
import { elapsed } from "../format";
import { useParameter, useQuery } from "../hooks";
import type { Queue } from "./api";
import { Filters } from "./Filters";
import { HistoryNotice } from "./HistoryNotice";
import { mergeRuns, type RunStart } from "./runs";
import { RunTable } from "./RunTable";
import { useFilter } from "./useFilter";

const OUTCOMES = [["", "All"], ["done", "Done"], ["failed", "Failed"], ["snoozed", "Snoozed"]] as const;

export function RunList({ queues }: { queues: Queue[] }) {
  const [filter, setFilter] = useFilter();
  const [outcome, setOutcome] = useParameter("outcome");
  const [minMs, setMinMs] = useParameter("min_ms");
  const durations = [...new Set([0, 1000, 10_000, 60_000, Number(minMs) || 0])].sort((a, b) => a - b);
  const query = { ...filter, min_duration_ms: Number(minMs), ...(outcome === "failed" ? { failed: true as const } : { outcome }) };
  const pages = usePages<RunStart[]>(query);
  const topics = filter.topic ? [filter.topic] : [...new Set(queues.map((queue) => queue.topic))];
  const { data: newest, error } = useQuery(mergeRuns, { ...query, starts: pages.start ?? topics.map((topic) => ({ topic, skip: 0 })) }, pages.start ? Infinity : 5000);
  // The page is not refreshed while a row has the keyboard's focus, because new runs would push that row off the page.
  const [holding, setHolding] = useState<{ key: string; page: typeof newest }>();
  const key = JSON.stringify([query, pages.start]);
  const held = holding?.key === key ? holding.page : undefined;
  const setHeld = (page: typeof newest) => setHolding({ key, page });
  const data = newest && (held ?? newest);

  return (
    <Card title="History" hint={held && !pages.start ? "Not refreshed while a row has the focus" : "Each attempt, newest first"} actions={<Segments<string> label="Outcome" options={OUTCOMES} value={outcome} onChange={setOutcome} />}>
      <Filters queues={queues} hasAll filter={filter} rows={data?.runs} onChange={setFilter}>
        <select aria-label="Duration" value={minMs} onChange={(event) => setMinMs(event.target.value)}>
          {durations.map((ms) => (
            <option key={ms} value={ms || ""}>
              {ms ? `At least ${elapsed(ms)}` : "Any duration"}
            </option>
          ))}
        </select>
        <Pager pages={pages} next={data?.next} />
      </Filters>
      <Notice>{error ?? data?.problem}</Notice>
      <HistoryNotice of={data} />
      <div onFocus={({ target }) => setHeld(target.matches("a:focus-visible") ? data : undefined)} onBlur={() => setHeld(undefined)}>
        <RunTable runs={data?.runs ?? []} empty={!data?.problem && <Empty icon="clock" title={!data ? "Loading" : data.next || pages.start ? "No runs on this page" : "No runs match"} />} />
      </div>
    </Card>
  );
}
