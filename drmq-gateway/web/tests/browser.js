// SPDX-License-Identifier: Apache-2.0
// Helpers for the scenarios in this directory, which tests/gateway/dashboard-*.bats run against real nodes.
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { createRequire } from "node:module";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const { chromium } = createRequire(`${root}build/web/check/`)("playwright-core");
const PATIENCE_MS = 30_000 * Number(process.env.DRMQ_TIME_FACTOR ?? 1);
const MISSED_DEADLINE = 124;
const children = [];

// A wait that has timed out, here, in Playwright or in a shell command, has its own status. See tests/runner/README.md.
process.on("uncaughtException", (error) => {
  console.error(error);
  process.exit(error.name === "TimeoutError" || error.code === MISSED_DEADLINE ? MISSED_DEADLINE : 1);
});

/** Runs a shell command that may use the functions of tests/lib/cluster.bash, and returns its output. */
export async function shell(command) {
  const { stdout } = await promisify(execFile)("bash", ["-ec", `. "$0"; ${command}`, `${root}tests/lib/cluster.bash`]);
  return stdout.trim();
}

/** Starts a shell command that runs until the scenario ends. */
export function background(command) {
  children.push(spawn("bash", ["-c", command], { stdio: "ignore", detached: true }));
}

/** Repeats `check` until it no longer throws. */
export async function eventually(check) {
  for (const deadline = Date.now() + PATIENCE_MS; ; await pause(50)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw Object.assign(new Error("The check still fails", { cause: error }), { name: "TimeoutError" });
    }
  }
}

/** Returns once the clock is past `time`. It is for a scenario whose subject is time itself; any other waits for a state. */
export async function letTimePassUntil(time, reason) {
  assert.ok(reason);
  while (Date.now() <= time) await pause(time + 1 - Date.now());
}

/** Waits until the visible text of an element matches. */
export const shows = (locator, pattern) => eventually(async () => assert.match(await locator.innerText(), pattern));
export const region = (page, name) => page.getByRole("region", { name, exact: true });
export const button = (parent, name) => parent.getByRole("button", { name, exact: true });
export const link = (parent, name) => parent.getByRole("link", { name, exact: true });
export const go = (page, hash) => page.goto(`${process.env.url}/#/${hash}`);

export const entry = (page, name) => page.getByRole("listitem", { name, exact: true });

/** Opens the dialog of an action in `parent`, fills in the fields by their labels, and submits it. */
export async function act(page, parent, action, fields = {}) {
  const dialog = page.getByRole("dialog");

  await button(parent, action).click();
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).first().fill(value);
  await button(dialog, action).click();
  await dialog.waitFor({ state: "detached" });
}

export async function logIn(page, user, password = `the secret of ${user}`) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await button(page, "Log in").click();
}

/**
 * Checks that nothing is off the screen of a phone. If $SCREENSHOTS names a directory, it also saves the page there,
 * in both themes and at both widths.
 */
export async function fitsPhone(page, name) {
  const size = page.viewportSize();
  async function photograph(width) {
    if (!process.env.SCREENSHOTS) return;
    // Playwright's own full-page mode changes the width for a moment, which rearranges the tables.
    await page.setViewportSize({ width, height: await page.evaluate(() => document.documentElement.scrollHeight) });
    for (const theme of ["dark", "light"]) {
      await page.evaluate((value) => (document.documentElement.dataset.theme = value), theme);
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${width}-${theme}.png` });
    }
  }
  const outside = () =>
    [...document.querySelectorAll("table:not(.stacked), td, summary > *, dd, button, input, select, .stat, .card, .sidebar a")]
      .filter((element) => element.checkVisibility() && !element.closest(".tabs"))
      .filter((element) => element.getBoundingClientRect().right > innerWidth || element.rows?.[0].cells.length > 2)
      .map((element) => element.outerHTML.slice(0, 200));

  await photograph(size.width);
  await page.setViewportSize({ width: 390, height: 844 });
  await eventually(async () => assert.deepEqual(await page.evaluate(outside), []));
  await photograph(390);
  await page.setViewportSize(size);
}

/** Runs a scenario. It also fails on a script error, a violation of the page's policy, or a request to another host. */
export async function scenario(hash, run, options = {}) {
  const base = process.env.url;
  const browser = await chromium.launch({
    executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
    args: ["--disable-gpu", "--disable-quic", "--no-proxy-server"],
  });
  try {
    const page = await browser.newPage({ viewport: { width: 1400, height: 900 }, reducedMotion: "reduce", ...options });
    const problems = [];
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => problems.push(error.stack));
    page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && problems.push(message.text()));
    page.on("request", (request) => [base, process.env.ISSUER].some((own) => request.url().startsWith(`${own}/`)) || problems.push(request.url()));
    await page.goto(`${base}/#/${hash}`);
    try {
      await run(page);
    } catch (error) {
      console.error(...problems, `The page shows:\n${await page.locator("body").innerText()}`);
      // A script error is no matter of timing, even if a wait has failed because of it.
      assert.deepEqual(problems, []);
      throw error;
    }
    assert.deepEqual(problems, []);
  } finally {
    for (const child of children) if (child.exitCode === null) process.kill(-child.pid, "SIGKILL");
    await browser.close();
  }
}
