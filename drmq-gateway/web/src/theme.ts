// SPDX-License-Identifier: Apache-2.0
// The theme follows the system until the user chooses one. Storage may be disabled in the browser.

export type Theme = "light" | "dark";
const KEY = "drmq-theme";

export function initialTheme(): Theme {
  try {
    const stored = localStorage.getItem(KEY);
    if (stored === "light" || stored === "dark") return stored;
  } catch {
    // Fall back to the system's preference.
  }
  return matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
}

export function chooseTheme(theme: Theme) {
  document.documentElement.dataset.theme = theme;
  try {
    localStorage.setItem(KEY, theme);
  } catch {
    // The choice then lasts until the page is reloaded.
  }
}
