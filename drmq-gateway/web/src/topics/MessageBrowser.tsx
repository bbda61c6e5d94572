// SPDX-License-Identifier: Apache-2.0
import { useMemo, useState } from "react";
import type { MessageQuery, Partition } from "../api";
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { Segments } from "../components/Segments";
import { count, dateTime, percent, plural } from "../format";
import { useKept, useParameter } from "../hooks";
import { saveMessages, savePage } from "./export";
import { GoToForm } from "./GoToForm";
import { MessageList } from "./MessageList";
import { DEFAULT_BOUND, filterOf, SearchForm, type Search } from "./SearchForm";
import { useExport } from "./useExport";
import { PAGE, useMessages } from "./useMessages";

/** The gateway's limit for reading all partitions together. */
const MERGED_MAX = 512;

const ORDERS = [
  ["newest", "Newest"],
  ["oldest", "Oldest"],
] as const;

interface Props {
  topic: string;
  partitions: Partition[];
  /** Changes when the user has changed the topic's contents. */
  version: number;
}

/** Where a page begins. In a search, `found` and `scanned` count the pages before it. */
interface Step {
  from: MessageQuery;
  found: number;
  scanned: number;
}

const NEWEST: Step = { from: { order: "newest" }, found: 0, scanned: 0 };

/** Tailing reloads the newest page every second, so a topic of any rate cannot flood the browser. */
export function MessageBrowser({ topic, partitions, version }: Props) {
  const canMerge = partitions.length > 1 && partitions.length <= MERGED_MAX;
  const [selected, setSelected] = useParameter("partition");
  const [by, setBy] = useParameter("by");
  const [term, setTerm] = useParameter("search");
  const [chosenBound, setBound] = useParameter("bound");
  // A search remembers each of its pages, from the one at which it began.
  const [kept, setSteps] = useKept<Step[]>("messages");
  const steps = kept ?? [NEWEST];
  const { from: start, found, scanned } = steps.at(-1) ?? NEWEST;
  const origin = (steps[0] ?? NEWEST).from;
  const bound = Number(chosenBound) || DEFAULT_BOUND;
  const [isTailing, setTailing] = useState(false);
  const saving = useExport(topic);

  const partition = selected === "" && canMerge ? undefined : Number(selected);
  const selection = useMemo(() => ({ partition, ...filterOf(by, term), max_scanned: term ? bound : undefined }), [partition, by, term, bound]);
  const query = useMemo(() => ({ ...start, ...selection }), [start, selection]);
  const { page, error, isCurrent, isBusy, cancel } = useMessages(topic, query, isTailing, version);
  const current = isCurrent ? page : undefined;
  const isAtEdge = start.cursor === undefined && start.time === undefined && start.offset === undefined;
  const rest = start.order === "newest" ? current?.older : current?.newer;
  const since = origin.time !== undefined ? dateTime(origin.time) : origin.offset !== undefined ? `offset ${count(origin.offset)}` : undefined;
  const [foundNow, scannedNow] = [found + (current?.messages.length ?? 0), scanned + (current?.scanned ?? 0)];

  function go(from: MessageQuery) {
    setTailing(false);
    setSteps([{ from, found: 0, scanned: 0 }]);
  }

  /** Repeats the present page, if it was cancelled before any response or the topic has changed. */
  const reload = () => setSteps(steps.map((step) => ({ ...step, from: { ...step.from } })));

  function turnOf(order: MessageQuery["order"]) {
    const cursor = order === "newest" ? current?.older : current?.newer;
    if (term && order !== origin.order) return steps.length > 1 ? () => setSteps(steps.slice(0, -1)) : undefined;
    if (isBusy || !cursor) return undefined;
    if (!term) return () => go({ order, cursor });
    return () => {
      setTailing(false);
      setSteps([...steps, { from: { order, cursor }, found: foundNow, scanned: scannedNow }]);
    };
  }
  const [older, newer] = [turnOf("newest"), turnOf("oldest")];

  /** A new search covers the whole topic, wherever the list was. */
  function search(next: Search) {
    setBy(next.by);
    setTerm(next.term);
    setBound(next.bound === DEFAULT_BOUND ? "" : String(next.bound));
    if (next.term || term) go({ order: since || origin.cursor ? "newest" : origin.order });
  }

  function empty() {
    if (term) return <Empty icon="search" title={rest !== null ? "No match so far" : found > 0 ? "No further match" : since ? `No message from ${since} on matches` : "No message matches"} />;
    return isAtEdge ? <Empty title="No messages" command={`echo hello | drmq-send ${topic}`} /> : <Empty title={start.order === "newest" ? "No older messages" : "No messages from there on"} />;
  }

  return (
    <Card
      title="Messages"
      hint={isTailing ? `Following the newest ${PAGE}` : undefined}
      actions={
        <>
          <select
            aria-label="Partition"
            value={partition ?? ""}
            onChange={(event) => {
              setSelected(event.target.value);
              setSteps([{ from: { order: origin.time === undefined ? "newest" : "oldest", time: origin.time }, found: 0, scanned: 0 }]);
            }}
          >
            {canMerge && <option value="">All partitions</option>}
            {partitions.map((p) => (
              <option key={p.partition} value={p.partition}>
                Partition {p.partition}
              </option>
            ))}
          </select>
          <Segments label="Start" options={ORDERS} value={isAtEdge ? start.order : undefined} onChange={(order = "newest") => go({ order })} />
          <div className="toolbar">
            <button className="button" aria-label="Older messages" title="Older messages" aria-disabled={!older} onClick={older}>
              <Icon name="left" />
            </button>
            <button className="button" aria-label="Newer messages" title="Newer messages" aria-disabled={!newer} onClick={newer}>
              <Icon name="right" />
            </button>
          </div>
          <button className="button" aria-label="Reload" title="Reload" onClick={reload}>
            <Icon name="redo" />
          </button>
          <button
            className={isTailing ? "button primary" : "button"}
            aria-pressed={isTailing}
            onClick={() => {
              setSteps(undefined);
              setTailing(!isTailing);
            }}
          >
            <Icon name={isTailing ? "pause" : "play"} />
            Tail
          </button>
          <button className="button" title="Save the listed messages as JSON lines" disabled={!page?.messages.length || saving.isBusy} onClick={() => saving.start((signal) => savePage(topic, page?.messages ?? [], signal))}>
            Export page
          </button>
          <button
            className="button"
            title={`Save the messages of the chosen partitions that match the search${since ? `, from ${since} on` : ""}, as JSON lines`}
            disabled={!page?.messages.length || saving.isBusy}
            onClick={() => saving.start((signal, onProgress) => saveMessages(topic, { ...(origin.cursor ? { order: "newest" } : origin), ...selection, max_scanned: term ? Math.max(scanned + bound, scannedNow) : undefined }, signal, onProgress))}
          >
            {since ? "Export from there" : "Export all"}
          </button>
        </>
      }
    >
      <div className="toolbars">
        <SearchForm key={term} search={{ by, term, bound }} onSearch={search} />
        <GoToForm key={since} start={origin} hasOffset={partition !== undefined} onGo={go} />
      </div>
      {term && !isTailing && !error && (
        <div className="toolbars search-status">
          <span role="status">
            {isBusy ? "Searching" : rest === null ? "Finished" : "Stopped"}: {count(foundNow)} found in {plural(scannedNow, "message")}
            {since && ` from ${since} on`}
            {found > 0 && `, ${count(foundNow - found)} of them on this page`}
          </span>
          {isBusy && (
            <>
              <Bar fraction={current?.progress ?? 0} label={percent(current?.progress ?? 0)} />
              <button className="button" onClick={cancel}>
                Cancel
              </button>
            </>
          )}
          {!isBusy && rest !== null && (
            <button className="button" onClick={turnOf(origin.order) ?? reload}>
              Search further
            </button>
          )}
          {since && (
            <button className="button" onClick={() => go({ order: "newest" })}>
              Search earlier messages too
            </button>
          )}
        </div>
      )}
      {saving.isBusy && (
        <div className="toolbars search-status">
          <span role="status">Exporting: {plural(saving.progress, "message")}</span>
          <button className="button" onClick={saving.cancel}>
            Cancel export
          </button>
        </div>
      )}
      <Notice tone={saving.result?.tone}>{saving.result?.text}</Notice>
      <Notice>{error}</Notice>
      {!!page?.messages.length && (
        <div className={isCurrent ? undefined : "stale"}>
          <MessageList messages={page.messages} />
        </div>
      )}
      {!page?.messages.length && !error && (isBusy ? <Empty icon="clock" title="Loading" /> : empty())}
    </Card>
  );
}
