// SPDX-License-Identifier: Apache-2.0
// Each entry of the browser's history keeps the state of its page, so that Back and a reload restore it. Filters are in
// the address instead.

interface Visit {
  /** Describes the focused element; see describe(). */
  focus?: string;
  scroll?: number;
  address?: string;
  values: Record<string, unknown>;
}

const STORAGE_KEY = "drmq-visits";
const VISITS_MAX = 50;
/** How long to keep trying to restore the scroll position, while the page is still too short for it. */
const SCROLL_MS = 10_000;
const CONTROLS = "a[href], button, input, select, summary, [tabindex='0']";

let visits = new Map<string, Visit>();
let current: Visit = { values: {} };
let restoresFocus = false;
let scrollsUntil = 0;

export const currentVisit = () => current;

/** Returns the address with the filters that it had when it was last open. */
export function lastAddress(address: string): string {
  const path = address.split("?")[0];
  return [...visits.values()].reverse().find((visit) => visit.address?.split("?")[0] === path)?.address ?? address;
}

function enter() {
  const id: string = history.state?.visit ?? `${Date.now()}-${Math.random()}`;
  history.replaceState({ visit: id }, "");
  current = visits.get(id) ?? { values: {} };
  current.address = location.hash;
  visits.delete(id);
  visits = new Map([...visits, [id, current] as const].slice(-VISITS_MAX));
  restoresFocus = current.focus !== undefined;
  scrollsUntil = current.scroll ? performance.now() + SCROLL_MS : 0;
}

/** The description leaves out digits in the text, because the counts on buttons change. */
function describe(element: Element): string {
  const name = element.getAttribute("href") ?? element.getAttribute("aria-label") ?? element.getAttribute("name") ?? element.textContent?.replace(/[\d,]+/g, "").slice(0, 80);
  const row = element.closest("[data-key]")?.getAttribute("data-key");
  return JSON.stringify([element.tagName, name, row, element.closest("section, nav")?.getAttribute("aria-label")]);
}

/**
 * Restores the scroll position and the focus. It runs after each change of the page, because rows arrive later, and a reloaded list
 * replaces them.
 */
function restore() {
  const { focus, scroll = 0 } = current;
  if (performance.now() < scrollsUntil) {
    scrollTo(0, scroll);
    if (scrollY >= scroll - 1) scrollsUntil = 0;
  }
  if (!focus || document.querySelector("dialog") || !(restoresFocus || document.activeElement?.matches("body, main"))) return;
  [...document.querySelectorAll<HTMLElement>(CONTROLS)].find((element) => describe(element) === focus)?.focus({ preventScroll: true });
}

function save() {
  try {
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify([...visits]));
  } catch {
    // Storage may be disabled in the browser. A reload then starts at the top of the first page.
  }
}

export function forgetVisits() {
  visits.clear();
}

export function watchVisits() {
  try {
    visits = new Map(JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "[]"));
  } catch {
    // See save().
  }
  history.scrollRestoration = "manual";
  enter();
  addEventListener("popstate", enter);
  addEventListener("pagehide", save);
  addEventListener("hashchange", () => (current.address = location.hash));
  addEventListener("scroll", () => performance.now() >= scrollsUntil && (current.scroll = scrollY));
  addEventListener("focusin", ({ target }) => {
    if (!(target instanceof Element) || !target.matches(CONTROLS) || target.closest("dialog")) return;
    current.focus = describe(target);
    restoresFocus = false;
  });
  addEventListener("pointerdown", ({ target }) => target instanceof Element && !target.closest(`${CONTROLS}, dialog`) && (current.focus = undefined));
  for (const type of ["keydown", "pointerdown", "wheel"]) addEventListener(type, () => (scrollsUntil = 0), { passive: true });
  new MutationObserver(restore).observe(document.body, { subtree: true, childList: true });
}
