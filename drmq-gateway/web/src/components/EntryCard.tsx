// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import { count } from "../format";
import { useParameter, type Polled } from "../hooks";
import { Card } from "./Card";
import { Empty } from "./Empty";
import { Notice } from "./Notice";
import { SearchField } from "./SearchField";

interface Props<T> {
  title: string;
  list: Polled<T[]>;
  /** The text that the filter searches. */
  text: (item: T) => string;
  /** Items with a higher rank come first. */
  rank: (item: T) => number;
  entry: (item: T) => ReactNode;
  empty: ReactNode;
}

const SHOWN_MAX = 100;

/** A filtered list of entries, with those that need attention first. */
export function EntryCard<T>({ title, list: { data, error }, text, rank, entry, empty }: Props<T>) {
  const [filter, setFilter] = useParameter("filter");
  const items = (data ?? []).filter((item) => text(item).toLowerCase().includes(filter.toLowerCase())).sort((a, b) => rank(b) - rank(a));
  const hint = items.length > SHOWN_MAX ? `The first ${SHOWN_MAX} of ${count(items.length)}` : undefined;

  return (
    <Card title={title} hint={hint} actions={<SearchField label="Filter" value={filter} onChange={setFilter} />}>
      <Notice>{error}</Notice>
      {!data && !error && <Empty icon="clock" title="Loading" />}
      {data && items.length === 0 && (data.length > 0 ? <Empty icon="search" title="Nothing matches" /> : empty)}
      <ul className={error ? "stale" : undefined}>{items.slice(0, SHOWN_MAX).map(entry)}</ul>
    </Card>
  );
}
