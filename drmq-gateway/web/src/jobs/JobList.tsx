// SPDX-License-Identifier: Apache-2.0
import { useEffect, useState } from "react";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { Pager, usePages } from "../components/Pager";
import { SearchField } from "../components/SearchField";
import { Segments } from "../components/Segments";
import { count } from "../format";
import { useParameter, useQuery } from "../hooks";
import { useSeesAll } from "../permissions";
import type { Change } from "./api";
import { Filters } from "./Filters";
import { JobEntry } from "./JobEntry";
import { isChosen, STATES, type QueueRow } from "./queues";
import { RedriveButton } from "./RedriveButton";
import { isFiltered, PAGE_JOBS, searchJobs } from "./search";
import { useFilter } from "./useFilter";

export function JobList({ queues, onChange }: { queues: QueueRow[]; onChange: () => void }) {
  const [chosen, setFilter] = useFilter();
  const [chosenState, setState] = useParameter("state");
  const [typed, setTyped] = useParameter("text");
  const [kind, setKind] = useParameter("kind");
  const [errorPart, setErrorPart] = useParameter("error");
  const seesGroups = useSeesAll("group");
  const [change, setChange] = useState<Change>();
  const [state, stateTitle] = STATES.find(([id]) => id === chosenState) ?? (["ready", "Waiting"] as const);
  const candidates = queues.filter((row) => isChosen(row, chosen));
  const queue = candidates.find((row) => row.counts[state]) ?? candidates[0];
  const { topic, group } = queue ?? chosen;
  const query = { ...chosen, topic, group, state, kind, error: errorPart, text: typed.trim() };
  const pages = usePages<{ cursor?: string; skip: number }>(query);
  const { cursor, skip = 0 } = pages.start ?? {};
  const { data, error, reload } = useQuery(searchJobs, topic && group ? { ...query, cursor } : undefined, isFiltered(query) ? 15_000 : 3000);
  const jobs = data?.jobs.slice(skip, skip + PAGE_JOBS);
  const next = data && data.jobs.length > skip + PAGE_JOBS ? { cursor, skip: skip + PAGE_JOBS } : data?.cursor ? { cursor: data.cursor, skip: 0 } : undefined;
  const options = STATES.map(([id, title]) => [id, typeof queue?.counts[id] === "number" ? `${title} ${count(queue.counts[id])}` : title] as const);

  // The list stays on the queue that it has picked, also after that has no such jobs any more.
  useEffect(() => {
    if (topic !== chosen.topic || group !== chosen.group) setFilter({ topic, group });
  });

  function chooseState(id: string) {
    setKind("");
    setErrorPart("");
    setState(id);
  }

  function changed(result: Change) {
    setChange(result);
    reload();
    onChange();
  }

  return (
    <Card title="Jobs" actions={<Segments label="State" options={options} value={state} onChange={chooseState} />}>
      <Filters queues={queues} filter={query} rows={data?.jobs} onChange={setFilter}>
        <SearchField label="Id, argument or error" value={typed} onChange={setTyped} />
        {kind && <button className="button" onClick={() => setKind("")}>Show all errors</button>}
        {errorPart && <button className="button condition" title="Remove this condition" onClick={() => setErrorPart("")}>Error contains “{errorPart}” <Icon name="cross" /></button>}
        {state === "dead" && queue && queue.counts.dead !== 0 && <RedriveButton queue={queue} onChange={changed} />}
        <Pager pages={pages} next={next} />
      </Filters>
      <Notice>{error}</Notice>
      <Notice tone={change?.isComplete ? "good" : "warn"}>{change?.text}</Notice>
      <Notice tone="warn">{data?.warning}</Notice>
      {!data && !error && <Empty icon="clock" title={topic && group ? "Loading" : seesGroups ? "No worker has joined such a queue yet" : "No group that you may see has joined such a queue"} />}
      {jobs?.length === 0 && <Empty icon="check" title={next || pages.start ? "No jobs on this page" : `No ${stateTitle.toLowerCase()} jobs${isFiltered(query) ? " match" : ""}`} />}
      <ul>{jobs?.map((job) => <JobEntry key={job.job} queue={{ topic, group: queue?.awaited ? "" : group }} job={job} onChange={changed} />)}</ul>
    </Card>
  );
}
