// SPDX-License-Identifier: Apache-2.0
import { useState, type FormEvent } from "react";
import type { MessageFilter } from "../api";
import { compact } from "../format";

export interface Search {
  by: string;
  term: string;
  bound: number;
}

const BOUNDS = [10_000, 1_000_000, 100_000_000];
export const DEFAULT_BOUND = 1_000_000;

export function filterOf(by: string, term: string): MessageFilter {
  if (!term) return {};
  if (by === "key") return { key: term };
  if (by !== "header") return { text: term };
  const [, name = term, value] = /^([^:=]+)[:=](.*)$/s.exec(term) ?? [];
  return { header: name.trim(), header_value: value?.trim() };
}

/** The caller must pass a React key that changes with the applied search, so that the box is reset after Back or a link. */
export function SearchForm({ search, onSearch }: { search: Search; onSearch: (search: Search) => void }) {
  const [term, setTerm] = useState(search.term);

  function submit(event: FormEvent) {
    event.preventDefault();
    onSearch({ ...search, term });
  }

  function type(text: string) {
    setTerm(text);
    if (text === "" && search.term) onSearch({ ...search, term: "" });
  }

  return (
    <form className="toolbar" role="search" onSubmit={submit}>
      <input className="grow" type="search" aria-label="Search for" placeholder="Text, a key, or header: value" value={term} onChange={(event) => type(event.target.value)} />
      <select aria-label="Search by" value={search.by} onChange={(event) => onSearch({ ...search, term, by: event.target.value })}>
        <option value="">Text</option>
        <option value="key">Key</option>
        <option value="header">Header</option>
      </select>
      <select aria-label="Search at most" value={search.bound} onChange={(event) => onSearch({ ...search, term, bound: Number(event.target.value) })}>
        {BOUNDS.map((bound) => (
          <option key={bound} value={bound}>
            in {compact(bound)} messages
          </option>
        ))}
      </select>
      <button className={term === search.term ? "button" : "button primary"}>Search</button>
      {term !== search.term && <small className="unapplied">Not applied yet: the list shows {search.term ? `the matches of “${search.term}”` : "all messages"}.</small>}
    </form>
  );
}
