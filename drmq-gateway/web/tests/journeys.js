// SPDX-License-Identifier: Apache-2.0
// What people come to the Jobs area for, on the morning after last-night.js.
import assert from "node:assert/strict";
import { button, entry, eventually, fitsPhone, go, link, region, scenario, shell, shows } from "./browser.js";
import { job, send, times, work } from "./worker.js";

await scenario("", async (page) => {
  const [main, dialog] = [page.getByRole("main"), page.getByRole("dialog")];
  const firstRow = (name) => region(page, name).locator("tbody tr").first();
  const counted = (state) => shell(`drmqctl jobs list workers mail --state ${state} --limit 1000 | wc -l`);

  /** The page itself counts the clicks from the overview, including those into a field and on a confirmation. */
  async function journey(clicks, run) {
    await go(page, "");
    await page.evaluate(() => {
      window.clicks = 0;
      document.onpointerdown = () => void window.clicks++;
    });
    await link(page.getByRole("navigation", { name: "Pages" }), "Jobs").click();
    await run();
    assert.equal(await page.evaluate(() => window.clicks), clicks);
  }

  await send("reports", times(30, (i) => job("shop.export", i)));
  await work("reports", 30);
  await shows(page.getByRole("navigation", { name: "Pages" }), /^Overview\s+Jobs\s/);

  // Last night's slow task, down to the job.
  await journey(4, async () => {
    await link(page, "Tasks").click();
    await shows(region(page, "Tasks"), /shop.export\s+reports workers\s+36\s+0\s[^\n]*12 min\s+12 min 5 s/);
    await fitsPhone(page, "tasks");
    await link(page, "shop.export").click();
    await shows(firstRow("Slowest runs"), /export-all.*12 min\s+done/s);
    await shows(region(page, "Runs by duration"), /Runs 36/);
    await fitsPhone(page, "task");
    await link(page, "export-all").click();
    await shows(region(page, "Attempts"), /ran for 12 min/);
    await shows(region(page, "Result"), /"rows": "<b>9<\/b>"/);
  });

  await go(page, "jobs/tasks");
  await shows(firstRow("Tasks"), /shop.index/);
  await button(page, "p99").click();
  await shows(firstRow("Tasks"), /shop.export/);
  await button(page, "Failures").click();
  await shows(firstRow("Tasks"), /shop.welcome/);
  await region(page, "Runs").locator(".linked").last().click();
  await shows(region(page, "History").getByRole("table"), /^(?!.*export-all).*shop.export/s);
  await page.goBack();
  await go(page, "jobs/history?min_ms=60000");
  await shows(region(page, "History").getByRole("table"), /^(?!.*shop.index).*export-all/s);
  await page.goBack();
  await button(page, "Last hour").click();
  await shows(region(page, "Tasks"), /^(?!.*shop.index).*shop.export\s+reports workers\s+30\s/s);

  // The pages of the history have each of the 461 runs of the three queues once.
  await link(page, "History").click();
  await page.getByLabel("Time").selectOption("Any time");
  for (const n of [1, 2, 3, 4, 5]) {
    await shows(main, new RegExp(`Page ${n}`));
    await eventually(async () => assert.equal(await page.getByRole("table").getAttribute("aria-rowcount"), n < 5 ? "101" : "62"));
    if (n < 5) await button(page, "Next page").click();
  }
  await button(page, "Failed").click();
  await page.getByLabel("Task", { exact: true }).selectOption("shop.charge");
  await shows(region(page, "History").locator("tbody"), /^invoice-4711[^<]*dead\s+CardError: <b>expired<\/b>$/m);
  await fitsPhone(page, "history");
  await page.getByLabel("Time").selectOption("Last hour");
  await shows(main, /No runs match/);

  // Find a job, read why it failed, and retry it.
  await journey(4, async () => {
    await page.getByLabel("Find a job by its id").click();
    await page.keyboard.type("invoice-4711\n");
    await shows(region(page, "Last error"), /CardError: <b>expired<\/b>\s+at charge/);
    await shows(region(page, "Journal"), /Run this on web-1\s+journalctl --since @\d{10} --until @\d{10}/);
    await shows(entry(page, "Attempt 1"), /failed.*the bank did not respond/s);
    await shows(region(page, "Arguments"), /4711,\s+"<i>EUR<\/i>"/);
    await fitsPhone(page, "job");
    await button(page, "Retry").click();
    await button(dialog, "Retry").click();
    await shows(main, /invoice-4711\s+waiting.*Job invoice-4711 queued again/s);
  });
  await page.reload();
  await shows(region(page, "Arguments"), /4711,\s+"<i>EUR<\/i>"/);
  await work("billing", 1, { reason: "CardError: stolen", reject: true });
  await shows(region(page, "Last error"), /stolen/);
  await shows(region(page, "Attempts"), /stolen.*expired.*did not respond/s);

  await go(page, "jobs/list?topic=mail&state=dead");
  await page.getByLabel("Task", { exact: true }).selectOption("shop.remind");
  await shows(region(page, "Jobs").getByRole("list"), /^(?!.*shop.welcome).*shop.remind/s);
  await page.getByLabel("Task", { exact: true }).selectOption("All tasks");
  await page.getByLabel("Id, argument or error").fill("user-299");
  await shows(entry(page, "user-299"), /shop.welcome/);
  await page.getByLabel("Time").selectOption("Last hour");
  await shows(main, /No dead jobs match/);

  // Retry the jobs that one outage killed, and no others.
  await journey(4, async () => {
    await link(page, "Failures").click();
    await shows(region(page, "Failures").getByRole("listitem").first(), /2 tasks\s+301 jobs.*smtp1.example.org\s+101 jobs.*smtp13.*shop.welcome\s+300 jobs/s);
    await fitsPhone(page, "failures");
    await button(page, "Retry all 301").click();
    await button(dialog, "Retry all 301").click();
    await shows(main, /301 jobs queued again/);
  });
  assert.deepEqual([await counted("ready"), await counted("dead")], ["301", "2"]);
});
