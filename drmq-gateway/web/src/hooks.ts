// SPDX-License-Identifier: Apache-2.0
import { useCallback, useEffect, useLayoutEffect, useRef, useState, useSyncExternalStore } from "react";
import { currentVisit } from "./visits";

export const errorText = (error: unknown) => (error instanceof Error ? error.message : String(error));

function onHashChange(listener: () => void) {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}

/** The parts of the address after "#/". Pages live in the fragment because the paths belong to the API. */
export function useRoute(): string[] {
  const hash = useSyncExternalStore(onHashChange, () => location.hash.split("?")[0] ?? "");
  try {
    return hash.split("/").slice(1).map(decodeURIComponent);
  } catch {
    return [hash];
  }
}

const parameters = () => new URLSearchParams(location.hash.split("?")[1]);

/** State that is kept in the address, so that Back, a reload and a link restore it. "" stands for no value. */
export function useParameter(name: string): [string, (value: string) => void] {
  const value = useSyncExternalStore(onHashChange, () => parameters().get(name) ?? "");

  function change(next: string) {
    const all = parameters();
    if (next) all.set(name, next);
    else all.delete(name);
    history.replaceState(history.state, "", [location.hash.split("?")[0] || "#/", String(all)].filter(Boolean).join("?"));
    dispatchEvent(new Event("hashchange"));
  }
  return [value, change];
}

/** State that Back and a reload restore, but that a link does not carry. The value must be serializable as JSON. */
export function useKept<T>(name: string): [T | undefined, (value: T | undefined) => void] {
  const value = useSyncExternalStore(onHashChange, () => currentVisit().values[name] as T | undefined);

  function change(next: T | undefined) {
    currentVisit().values[name] = next;
    dispatchEvent(new Event("hashchange"));
  }
  return [value, change];
}

export const link = (...parts: (string | number)[]) => `#/${parts.map(encodeURIComponent).join("/")}`;

export interface Polled<T> {
  data: T | undefined;
  error: string | undefined;
  reload: () => void;
}

/**
 * Calls `load`, and again `intervalMs` after each result while the tab is visible. `load` must be memoized:
 * a new function starts over. The last result is kept after a failure and, unless `dropsOldResult` is set, until a new function has one.
 */
export function usePoll<T>(load: (signal: AbortSignal) => Promise<T>, intervalMs: number, dropsOldResult = false): Polled<T> {
  const [state, setState] = useState<{ data?: T; error?: string; load?: unknown }>({});
  const [round, setRound] = useState(0);

  useEffect(() => {
    const abort = new AbortController();
    let timer: number | undefined;
    async function poll(isFirst: boolean) {
      try {
        if (isFirst || !document.hidden) {
          const data = await load(abort.signal);
          if (!abort.signal.aborted) setState({ data, load });
        }
      } catch (error) {
        if (!abort.signal.aborted) setState((old) => ({ data: dropsOldResult && old.load !== load ? undefined : old.data, error: errorText(error), load }));
      }
      if (!abort.signal.aborted && intervalMs < Infinity) timer = setTimeout(() => void poll(false), intervalMs);
    }
    void poll(true);
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [load, intervalMs, dropsOldResult, round]);

  const current = dropsOldResult && state.load !== load ? undefined : state;
  return { data: current?.data, error: current?.error, reload: useCallback(() => setRound((n) => n + 1), []) };
}

/** Polls `load(query)`, and never returns the result of another query. Queries are compared as JSON. Without one, it loads nothing. */
export function useQuery<Q, T>(load: (query: Q, signal: AbortSignal) => Promise<T>, query: NoInfer<Q> | undefined, intervalMs: number): Polled<T | undefined> {
  const json = query === undefined ? undefined : JSON.stringify(query);
  const loadQuery = useCallback(async (signal: AbortSignal) => (json === undefined ? undefined : load(JSON.parse(json), signal)), [load, json]);
  return usePoll(loadQuery, intervalMs, true);
}

/** Measures an element whenever its size changes. */
export function useSize<T extends HTMLElement>() {
  const ref = useRef<T>(null);
  const [size, setSize] = useState({ width: 0, height: 0 });

  useLayoutEffect(() => {
    const element = ref.current;
    if (!element) return;
    const measure = () => setSize({ width: element.clientWidth, height: element.clientHeight });
    const observer = new ResizeObserver(measure);
    measure();
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  return [ref, size] as const;
}
