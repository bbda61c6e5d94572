// SPDX-License-Identifier: Apache-2.0
// Fills a page of messages with as many requests as it takes.
import { useEffect, useState } from "react";
import { getMessages, getTopic, type Message, type MessageQuery } from "../api";
import { errorText } from "../hooks";

export const PAGE = 50;
const PREVIEW_BYTES = 2048;
const TAIL_MS = 1000;

export interface Page {
  /** Newest first. */
  messages: Message[];
  /** The cursors of the neighboring pages, if there may be any. */
  older: string | null;
  newer: string | null;
  scanned: number;
  /** The share of the offsets that has been examined, from 0 to 1. */
  progress: number;
  isDone: boolean;
}

interface State {
  query?: MessageQuery;
  page?: Page;
  error?: string;
}

/** `query.max_scanned` bounds all the requests together. */
async function fill(topic: string, query: MessageQuery, signal: AbortSignal, onPage: (page: Page) => void) {
  const isNewest = query.order === "newest";
  const bound = query.max_scanned ?? Number.MAX_SAFE_INTEGER;
  const found: Message[] = [];
  let [cursor, scanned] = [query.cursor, 0];
  let first;

  for (let isDone = false; !isDone; ) {
    const part = await getMessages(topic, { ...query, cursor, limit: PAGE - found.length, max_scanned: bound - scanned, preview: PREVIEW_BYTES }, signal);
    first ??= part;
    found.push(...part.messages);
    scanned += part.scanned;
    cursor = part.next_cursor ?? undefined;
    isDone = cursor === undefined || found.length >= PAGE || scanned >= bound;

    const messages = isNewest ? [...found] : [...found].reverse();
    // Each response of a search has its own share of every partition.
    if (part !== first && query.partition === undefined) messages.sort((a, b) => b.timestamp - a.timestamp);
    const [older, newer] = isNewest ? [part.next_cursor, first.previous_cursor] : [first.previous_cursor, part.next_cursor];
    const progress = Math.max(1 - part.offsets_left / (first.offsets_left + first.scanned || 1), scanned / bound);
    onPage({ messages, older, newer, scanned, progress, isDone });
  }
}

/** `query` must be memoized; without one, nothing is read. A new `version` reloads the page, and so does any change of the topic while tailing. */
export function useMessages(topic: string, query: MessageQuery | undefined, isTailing: boolean, version: number) {
  const [state, setState] = useState<State>({});
  const [cancelled, setCancelled] = useState<MessageQuery>();
  const isCancelled = cancelled === query;

  useEffect(() => {
    if (!query || isCancelled) return;
    const abort = new AbortController();
    let timer: number | undefined;
    let known = "";
    async function load(current: MessageQuery) {
      try {
        const ends = isTailing ? (await getTopic(topic, abort.signal)).partitions.map((p) => `${p.first_offset}-${p.next_offset}`).join() : "once";
        if (ends !== known) await fill(topic, current, abort.signal, (page) => abort.signal.aborted || setState({ query: current, page }));
        known = ends;
      } catch (error) {
        known = "";
        if (!abort.signal.aborted) setState((old) => ({ query: current, page: old.query === current ? old.page : undefined, error: errorText(error) }));
      }
      if (isTailing && !abort.signal.aborted) timer = setTimeout(() => void load(current), TAIL_MS);
    }
    void load(query);
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [topic, query, isTailing, isCancelled, version]);

  const isCurrent = state.query === query;
  const error = isCurrent ? state.error : undefined;
  return {
    /** The previous page stays until the next one arrives. */
    page: isCurrent || !isCancelled ? state.page : undefined,
    error,
    isCurrent,
    isBusy: !isCancelled && !error && !(isCurrent && state.page?.isDone),
    cancel: () => setCancelled(query),
  };
}
