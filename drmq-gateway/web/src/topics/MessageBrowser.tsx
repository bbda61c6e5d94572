// SPDX-License-Identifier: Apache-2.0
import { useMemo, useState } from "react";
import type { MessageQuery, Partition } from "../api";
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { Segments } from "../components/Segments";
import { count, percent, plural } from "../format";
import { useParameter } from "../hooks";
import { useDenial } from "../permissions";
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

/** Tailing reloads the newest page every second, so a topic of any rate cannot flood the browser. */
export function MessageBrowser({ topic, partitions, version }: Props) {
  const canMerge = partitions.length > 1 && partitions.length <= MERGED_MAX;
  const [selected, setSelected] = useParameter("partition");
  const [by, setBy] = useParameter("by");
  const [term, setTerm] = useParameter("search");
  const [bound, setBound] = useState(DEFAULT_BOUND);
  const [start, setStart] = useState<MessageQuery>({ order: "newest" });
  const [isTailing, setTailing] = useState(false);
  const saving = useExport(topic);
  const denial = useDenial()(["read", "topic", topic]);

  const partition = selected === "" && canMerge ? undefined : Number(selected);
  const selection = useMemo(() => ({ partition, ...filterOf(by, term), max_scanned: term ? bound : undefined }), [partition, by, term, bound]);
  const query = useMemo(() => (denial ? undefined : { ...start, ...selection }), [denial, start, selection]);
  const { page, error, isCurrent, isBusy, cancel } = useMessages(topic, query, isTailing, version);
  const current = isCurrent ? page : undefined;
  const isAtEdge = start.cursor === undefined && start.time === undefined && start.offset === undefined;
  const rest = start.order === "newest" ? current?.older : current?.newer;

  function go(to: MessageQuery) {
    setTailing(false);
    setStart(to);
  }

  function search(next: Search) {
    setBy(next.by);
    setTerm(next.term);
    setBound(next.bound);
    go({ ...start, cursor: undefined });
  }

  function empty() {
    if (term) return <Empty icon="search" title={rest === null ? "No message matches" : "No match so far"} />;
    return isAtEdge ? <Empty title="No messages" command={`echo hello | drmq-send ${topic}`} /> : <Empty title={start.order === "newest" ? "No older messages" : "No messages from there on"} />;
  }

  if (denial) {
    return (
      <Card title="Messages">
        <Empty title={denial} />
      </Card>
    );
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
              setStart({ order: start.time === undefined ? "newest" : "oldest", time: start.time });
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
            <button className="button" aria-label="Older messages" title="Older messages" disabled={isBusy || !current?.older} onClick={() => go({ order: "newest", cursor: current?.older ?? undefined })}>
              <Icon name="left" />
            </button>
            <button className="button" aria-label="Newer messages" title="Newer messages" disabled={isBusy || !current?.newer} onClick={() => go({ order: "oldest", cursor: current?.newer ?? undefined })}>
              <Icon name="right" />
            </button>
          </div>
          <button className="button" aria-label="Reload" title="Reload" onClick={() => setStart({ ...start })}>
            <Icon name="redo" />
          </button>
          <button
            className={isTailing ? "button primary" : "button"}
            aria-pressed={isTailing}
            onClick={() => {
              setStart({ order: "newest" });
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
            title="Save all messages of the chosen partitions that match the search, as JSON lines"
            disabled={!page?.messages.length || saving.isBusy}
            onClick={() => saving.start((signal, onProgress) => saveMessages(topic, selection, signal, onProgress))}
          >
            Export all
          </button>
        </>
      }
    >
      <div className="toolbars">
        <SearchForm search={{ by, term, bound }} onSearch={search} />
        <GoToForm hasOffset={partition !== undefined} onGo={go} />
      </div>
      {term && !isTailing && !error && (
        <div className="toolbars search-status">
          <span role="status">
            {isBusy ? "Searching" : rest === null ? "Finished" : "Stopped"}: {count(current?.messages.length ?? 0)} found in {plural(current?.scanned ?? 0, "message")}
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
            <button className="button" onClick={() => go(rest ? { order: start.order, cursor: rest } : { ...start })}>
              Search further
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
