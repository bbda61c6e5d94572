// SPDX-License-Identifier: Apache-2.0
import { useKept } from "../hooks";
import { Icon } from "./Icon";

/** Remembers where each page before the current one began. It returns to the first page when `query` changes. */
export function usePages<T>(query: unknown) {
  const key = JSON.stringify(query);
  const [state, setState] = useKept<{ key: string; starts: T[] }>("pages");
  const starts = state?.key === key ? state.starts : [];

  return { start: starts.at(-1), starts, setStarts: (next: T[]) => setState({ key, starts: next }) };
}

/** Renders nothing if there is only one page. Its buttons are never `disabled`, which would take the focus from them. */
export function Pager<T>({ pages: { starts, setStarts }, next }: { pages: ReturnType<typeof usePages<T>>; next: T | null | undefined }) {
  if (starts.length === 0 && !next) return null;
  return (
    <div className="actions">
      <small>Page {starts.length + 1}</small>
      <button className="button" aria-label="Previous page" aria-disabled={starts.length === 0} onClick={() => setStarts(starts.slice(0, -1))}>
        <Icon name="left" />
      </button>
      <button className="button" aria-label="Next page" aria-disabled={!next} onClick={() => next && setStarts([...starts, next])}>
        <Icon name="right" />
      </button>
    </div>
  );
}
