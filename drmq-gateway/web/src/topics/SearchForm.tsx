// SPDX-License-Identifier: Apache-2.0
import type { FormEvent } from "react";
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

export function SearchForm({ search, onSearch }: { search: Search; onSearch: (search: Search) => void }) {
  function submit(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    event.preventDefault();
    onSearch({ by: String(form.get("by")), term: String(form.get("term")), bound: Number(form.get("bound")) });
  }

  return (
    <form className="toolbar" role="search" onSubmit={submit}>
      <input
        className="grow"
        name="term"
        type="search"
        aria-label="Search for"
        placeholder="Text, a key, or header: value"
        defaultValue={search.term}
        onChange={(event) => event.target.value === "" && search.term && onSearch({ ...search, term: "" })}
      />
      <select name="by" aria-label="Search by" defaultValue={search.by}>
        <option value="">Text</option>
        <option value="key">Key</option>
        <option value="header">Header</option>
      </select>
      <select name="bound" aria-label="Search at most" defaultValue={search.bound}>
        {BOUNDS.map((bound) => (
          <option key={bound} value={bound}>
            in {compact(bound)} messages
          </option>
        ))}
      </select>
      <button className="button">Search</button>
    </form>
  );
}
