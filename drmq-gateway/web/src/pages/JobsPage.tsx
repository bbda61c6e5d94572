// SPDX-License-Identifier: Apache-2.0
import { useState, type FormEvent } from "react";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Tabs } from "../components/Tabs";
import { PartialNotice } from "../groups/PartialNotice";
import { link, useParameter, usePoll } from "../hooks";
import { BatchTable } from "../jobs/BatchTable";
import { FailureList } from "../jobs/FailureList";
import { JobList } from "../jobs/JobList";
import { viewLink } from "../jobs/links";
import { QueueList } from "../jobs/QueueList";
import { listQueues } from "../jobs/queues";
import { RunList } from "../jobs/RunList";
import { SearchResults } from "../jobs/SearchResults";
import { TaskList } from "../jobs/TaskList";
import { WorkerList } from "../jobs/WorkerList";

const TABS = [
  ["queues", "Queues", QueueList],
  ["tasks", "Tasks", TaskList],
  ["failures", "Failures", FailureList],
  ["workers", "Workers", WorkerList],
  ["list", "Browse", JobList],
  ["history", "History", RunList],
  ["batches", "Batches", BatchTable],
] as const;

export function JobsPage({ tab: wanted }: { tab: string | undefined }) {
  const { data, error, reload } = usePoll(listQueues, 2000);
  const [id] = useParameter("id");
  const [searches, setSearches] = useState(0);
  const [tab, , View] = TABS.find(([name]) => name === wanted) ?? TABS[0];
  const isSearch = wanted === "search";

  function search(event: FormEvent<HTMLFormElement>) {
    const text = String(new FormData(event.currentTarget).get("id")).trim();
    event.preventDefault();
    if (text === id) setSearches(searches + 1);
    location.hash = viewLink("search", { id: text });
  }

  return (
    <>
      <PageHeader title="Jobs">
        <form className="search" role="search" onSubmit={search}>
          <Icon name="search" />
          <input key={id} name="id" defaultValue={id} aria-label="Find a job by its id" placeholder="Find a job by its id" enterKeyHint="search" autoCapitalize="off" />
        </form>
      </PageHeader>
      <Tabs base={link("jobs")} tabs={TABS.map(([name, title]) => [name, title])} current={isSearch ? "" : tab} />
      <Notice>{error}</Notice>
      <PartialNotice shards={data?.unavailable_shards} />
      {isSearch && <SearchResults key={searches} id={id} />}
      {!isSearch && !data && !error && <Empty icon="clock" title="Loading" />}
      {!isSearch && data && (
        <div className={error ? "stack stale" : "stack"}>
          <View queues={data.queues} onChange={reload} />
        </div>
      )}
    </>
  );
}
