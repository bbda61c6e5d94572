// SPDX-License-Identifier: Apache-2.0
import { useState, type FormEvent } from "react";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { ScopeNote } from "../components/ScopeNote";
import { Tabs } from "../components/Tabs";
import { PartialNotice } from "../groups/PartialNotice";
import { link, useParameter, usePoll } from "../hooks";
import { withQuery, type Filter } from "../jobs/api";
import { BatchTable } from "../jobs/BatchTable";
import { FailureList } from "../jobs/FailureList";
import { JobList } from "../jobs/JobList";
import { viewLink } from "../jobs/links";
import { QueueList } from "../jobs/QueueList";
import { isReadable, listQueues } from "../jobs/queues";
import { RunList } from "../jobs/RunList";
import { SearchResults } from "../jobs/SearchResults";
import { TaskList } from "../jobs/TaskList";
import { useFilter } from "../jobs/useFilter";
import { WorkerList } from "../jobs/WorkerList";
import { useDenial } from "../permissions";

const TABS = [
  ["queues", "Queues", QueueList],
  ["tasks", "Tasks", TaskList],
  ["failures", "Failures", FailureList],
  ["workers", "Workers", WorkerList],
  ["list", "Browse", JobList],
  ["history", "History", RunList],
  ["batches", "Batches", BatchTable],
] as const;

/** The link to a tab carries the parts of the filter that this tab applies. */
function tabLink(tab: (typeof TABS)[number][0], filter: Filter) {
  const { topic, group, since, until } = filter;
  const parts = { queues: {}, workers: {}, batches: { topic }, tasks: { topic, group, since: since === "1h" && !until && since }, failures: filter, list: filter, history: filter };
  return withQuery(link("jobs", tab), parts[tab]);
}

export function JobsPage({ tab: wanted }: { tab: string | undefined }) {
  const { data, error, reload } = usePoll(listQueues, 2000);
  const [id] = useParameter("id");
  const [searches, setSearches] = useState(0);
  const [filter] = useFilter();
  const mayRead = !useDenial()(["read", "topic"]);
  const tabs = TABS.filter(([name]) => mayRead || name === "queues" || name === "workers");
  const [tab, , View] = tabs.find(([name]) => name === wanted) ?? TABS[0];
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
        <form className="search" hidden={!mayRead} role="search" onSubmit={search}>
          <Icon name="search" />
          <input key={id} name="id" defaultValue={id} aria-label="Find a job by its id" placeholder="Find a job by its id" enterKeyHint="search" autoCapitalize="off" />
        </form>
      </PageHeader>
      <Tabs base={link("jobs")} tabs={tabs.map(([name, title]) => [name, title, tabLink(name, filter)])} current={isSearch ? "" : tab} />
      <ScopeNote of={["topic", "group"]}>Only the queues and groups that you may see are listed.</ScopeNote>
      <Notice>{error}</Notice>
      <PartialNotice shards={data?.unavailable_shards} />
      {isSearch && <SearchResults key={searches} id={id} />}
      {!isSearch && !data && !error && <Empty icon="clock" title="Loading" />}
      {!isSearch && data && (
        <div className={error ? "stack stale" : "stack"}>
          <View queues={tab === "queues" ? data.queues : data.queues.filter(isReadable)} onChange={reload} />
        </div>
      )}
    </>
  );
}
