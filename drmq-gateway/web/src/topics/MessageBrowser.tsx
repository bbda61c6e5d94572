// SPDX-License-Identifier: Apache-2.0
import { useCallback, useRef, useState } from "react";
import { consume, getTopic, type Message, type Partition } from "../api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { Segments } from "../components/Segments";
import { usePoll, useSettled } from "../hooks";
import { MessageList } from "./MessageList";

const PAGE = 50;
/** "All partitions" makes one request for each, so it is offered up to this number. */
const MERGED_MAX = 16;

type Start = "newest" | "oldest" | number;
const STARTS = [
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
  const [selected, setSelected] = useState(partitions.length > 1 && partitions.length <= MERGED_MAX ? -1 : 0);
  const [start, setStart] = useState<Start>("newest");
  const [isTailing, setTailing] = useState(false);
  const from = useSettled(start, typeof start === "number" ? 200 : 0);
  const pages = useRef(new Map<number, { key: string; messages: Message[] }>());

  const load = useCallback(
    async (signal: AbortSignal) => {
      async function read({ partition, first_offset, next_offset }: Partition) {
        const wanted = from === "newest" ? next_offset - PAGE : from === "oldest" ? 0 : from;
        const offset = Math.max(first_offset, wanted);
        const key = `${version} ${offset} ${next_offset}`;
        const known = pages.current.get(partition);
        if (known?.key === key) return known.messages;
        const messages = offset < next_offset ? await consume(topic, partition, offset, PAGE, signal) : [];
        if (pages.current.size > MERGED_MAX) pages.current.clear();
        pages.current.set(partition, { key, messages });
        return messages;
      }
      const current = (await getTopic(topic, signal)).partitions.filter((p) => selected < 0 || p.partition === selected);
      const all = (await Promise.all(current.map(read))).flat();
      all.sort((a, b) => (selected < 0 ? a.timestamp - b.timestamp || a.partition - b.partition : 0) || a.offset - b.offset);
      return (from === "newest" ? all.reverse() : all).slice(0, PAGE);
    },
    [topic, selected, from, version],
  );
  const { data: messages, error, reload } = usePoll(load, isTailing ? 1000 : Infinity);

  const partition = partitions.find((p) => p.partition === selected);
  const offsets = messages?.map((message) => message.offset) ?? [];
  const [lowest, highest] = [Math.min(...offsets), Math.max(...offsets)];

  function go(to: Start) {
    setTailing(false);
    setStart(to);
  }

  function select(number: number) {
    setSelected(number);
    if (typeof start === "number") setStart("newest");
  }

  return (
    <Card
      title="Messages"
      hint={isTailing ? `Following the newest ${PAGE}` : undefined}
      actions={
        <>
          <select aria-label="Partition" value={selected} onChange={(e) => select(Number(e.target.value))}>
            {partitions.length > 1 && partitions.length <= MERGED_MAX && <option value={-1}>All partitions</option>}
            {partitions.map((p) => (
              <option key={p.partition} value={p.partition}>
                Partition {p.partition}
              </option>
            ))}
          </select>
          <Segments<Start> label="Start" options={STARTS} value={start} onChange={go} />
          {partition && (
            <>
              <input
                className="short"
                type="number"
                min={0}
                aria-label="From offset"
                placeholder="From offset"
                value={typeof start === "number" ? start : ""}
                onChange={(e) => go(e.target.value === "" ? "newest" : Math.max(0, Math.floor(e.target.valueAsNumber)))}
              />
              <button className="button" aria-label="Older messages" title="Older messages" disabled={!offsets.length || lowest <= partition.first_offset} onClick={() => go(Math.max(partition.first_offset, lowest - PAGE))}>
                <Icon name="left" />
              </button>
              <button className="button" aria-label="Newer messages" title="Newer messages" disabled={!offsets.length || highest + 1 >= partition.next_offset} onClick={() => go(highest + 1)}>
                <Icon name="right" />
              </button>
            </>
          )}
          <button className="button" aria-label="Reload" title="Reload" onClick={reload}>
            <Icon name="redo" />
          </button>
          <button
            className={isTailing ? "button primary" : "button"}
            aria-pressed={isTailing}
            onClick={() => {
              setStart("newest");
              setTailing(!isTailing);
            }}
          >
            <Icon name={isTailing ? "pause" : "play"} />
            Tail
          </button>
        </>
      }
    >
      <Notice>{error}</Notice>
      {messages?.length === 0 && (
        <Empty title={typeof from === "number" ? `No messages from offset ${from} on` : "No messages"} command={`echo hello | drmq-send ${topic}`} />
      )}
      {!!messages?.length && <MessageList messages={messages} />}
      {!messages && !error && <Empty icon="clock" title="Loading" />}
    </Card>
  );
}
