// SPDX-License-Identifier: Apache-2.0
import { useEffect, useLayoutEffect, useRef } from "react";
import { ConnectionBanner } from "./components/ConnectionBanner";
import { DialogHost } from "./components/DialogHost";
import { Empty } from "./components/Empty";
import { OpenAccessBanner } from "./components/OpenAccessBanner";
import { QuorumBanner } from "./components/QuorumBanner";
import { ReadOnlyBanner } from "./components/ReadOnlyBanner";
import { PAGES, Sidebar } from "./components/Sidebar";
import { useRoute } from "./hooks";
import { AccessPage } from "./pages/AccessPage";
import { BatchPage } from "./pages/BatchPage";
import { ClusterPage } from "./pages/ClusterPage";
import { ColdPage } from "./pages/ColdPage";
import { GroupPage } from "./pages/GroupPage";
import { GroupsPage } from "./pages/GroupsPage";
import { JobPage } from "./pages/JobPage";
import { JobsPage } from "./pages/JobsPage";
import { LoginPage } from "./pages/LoginPage";
import { MirrorsPage } from "./pages/MirrorsPage";
import { OverviewPage } from "./pages/OverviewPage";
import { SchedulesPage } from "./pages/SchedulesPage";
import { TaskPage } from "./pages/TaskPage";
import { TopicPage } from "./pages/TopicPage";
import { TopicsPage } from "./pages/TopicsPage";
import { TransactionsPage } from "./pages/TransactionsPage";
import { may, useDenial } from "./permissions";
import { useSession } from "./session";
import { currentVisit } from "./visits";

function jobsPageFor(view: string | undefined, topic: string | undefined, item: string | undefined) {
  if (view === "job" && topic && item) return <JobPage key={`${topic}/${item}`} topic={topic} name={item} />;
  if (view === "batch" && topic && item) return <BatchPage key={`${topic}/${item}`} topic={topic} batch={item} />;
  return view === "task" ? <TaskPage /> : <JobsPage tab={view} />;
}

function pageFor(page: string, name: string | undefined, tab: string | undefined, item: string | undefined) {
  switch (page) {
    case "":
      return <OverviewPage />;
    case "jobs":
      return jobsPageFor(name, tab, item);
    case "cluster":
      return <ClusterPage />;
    case "topics":
      return name ? <TopicPage key={name} name={name} tab={tab} /> : <TopicsPage />;
    case "groups":
      return name ? <GroupPage key={name} name={name} /> : <GroupsPage />;
    case "schedules":
      return <SchedulesPage />;
    case "transactions":
      return <TransactionsPage />;
    case "mirrors":
      return <MirrorsPage />;
    case "cold":
      return <ColdPage />;
    case "access":
      return <AccessPage tab={name} />;
    default:
      return <Empty icon="search" title="There is no such page" />;
  }
}

/** "g" and a letter opens a page, and "/" goes to the search field. */
function useShortcuts() {
  useLayoutEffect(() => {
    let previous = "";
    function onKey(event: KeyboardEvent) {
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
      const page = previous === "g" ? PAGES.find((p) => p.key === event.key) : undefined;
      const search = event.key === "/" ? document.querySelector<HTMLElement>("input[type=search]") : null;
      previous = page ? "" : event.key;
      if (page && may(...(page.needs ?? []))) location.hash = `#/${page.path}`;
      search?.focus();
      if (page || search) event.preventDefault();
    }
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
}

export function App() {
  const [page = "", name, tab, item] = useRoute();
  const { session, needsLogin, lacksQuorum } = useSession();
  const main = useRef<HTMLElement>(null);
  const denial = useDenial()(...(PAGES.find((p) => p.path === page)?.needs ?? []));
  const isFirstPage = useRef(true);

  useShortcuts();
  useEffect(() => {
    document.title = [item ?? name, PAGES.find((p) => p.path === page)?.title, "DRMQ"].filter(Boolean).join(" · ");
    if (!isFirstPage.current && !currentVisit().focus) main.current?.focus({ preventScroll: true });
    isFirstPage.current = false;
    scrollTo(0, currentVisit().scroll ?? 0);
  }, [page, name, item]);

  if (needsLogin || (lacksQuorum && !session) || page === "login") return <LoginPage />;
  return (
    <div className="app">
      <button className="skip button" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <Sidebar current={page} />
      <main ref={main} tabIndex={-1}>
        <ConnectionBanner />
        <OpenAccessBanner />
        <ReadOnlyBanner />
        {page !== "" && page !== "cluster" && <QuorumBanner />}
        {denial ? <Empty icon="lock" title={denial} /> : pageFor(page, name, tab, item)}
      </main>
      <DialogHost />
    </div>
  );
}
