// SPDX-License-Identifier: Apache-2.0
// An action does what its dialog showed, and Back and a reload keep the page. A Python worker runs the tasks of shop.py.
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { act, background, button, entry, eventually, fitsPhone, go, link, region, scenario, shell, shows } from "./browser.js";
import { job, post, queue, send, times } from "./worker.js";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const get = async (route) => (await fetch(`${process.env.url}/${route}`)).json();
const charge = (n, error) => send("shop", times(n, () => job("shop.charge", error)));
const hasErrors = (...rows) => eventually(async () => assert.deepEqual((await shell("drmqctl dlq errors workers shop | cut -f2,6")).split("\n"), rows));
const [OUTAGE, DECLINED] = ["RuntimeError: HTTP 503", "RuntimeError: HTTP 402 card declined"];

/** Delays the next request for a route until the returned function is called. */
async function holdUp(page, route) {
  const { promise, resolve } = Promise.withResolvers();
  await page.route(route, (request) => promise.then(() => request.continue()), { times: 1 });
  return resolve;
}

async function failures(page, main, dialog) {
  await charge(10, "HTTP 503");
  await charge(6, "HTTP 402 card declined");
  await hasErrors(`10\t${OUTAGE}`, `6\t${DECLINED}`);
  await go(page, "jobs/failures?topic=shop&group=workers&error=http");
  await shows(entry(page, "shop.charge"), /16 jobs.*HTTP 503\s+10 jobs.*card declined\s+6 jobs/s);
  await fitsPhone(page, "messages-of-a-kind");
  await button(page, "Retry all 16").click();
  await shows(dialog, /16 jobs of shop.*HTTP 503\s+10 jobs.*card declined\s+6 jobs/s);
  await fitsPhone(page, "retry-dialog");
  await button(dialog, "Cancel").click();

  await link(page, DECLINED).click();
  await shows(entry(page, "shop.charge"), /^(?!.*503).*6 jobs/s);
  await link(page, "shop.charge").click();
  await shows(region(page, "Jobs"), /^(?!.*503).*Error contains “http”.*card declined/s);
  await link(page, "History").click();
  await shows(region(page, "History"), /card declined/);
  assert.equal(await page.getByLabel("Queue", { exact: true }).inputValue(), "shop/workers");

  // The dialog stays as it was when somebody else pauses the queue.
  await go(page, "jobs");
  await button(page, "Pause").click();
  await post(`${queue("shop")}/pause`, {});
  await shows(region(page, "Queues"), /paused/);
  await button(dialog, "Pause").click();
  await dialog.waitFor({ state: "detached" });
  assert.match(await shell("drmqctl groups list --json"), /"paused": ?true/);

  await go(page, "jobs/failures");
  await button(page, "Retry 10").click();
  await button(dialog, "Retry all 10").click();
  await shows(main, /10 jobs queued again/);
  await hasErrors(`6\t${DECLINED}`);
  await post(`${queue("shop")}/resume`, {});
}

async function keptPlace(page, main) {
  const focused = () => page.locator(":focus").getAttribute("href");
  const isFocused = (href) => eventually(async () => assert.equal(await focused(), href));

  await charge(150, "");
  await eventually(async () => assert.equal((await get("topics/shop/jobs/history?limit=1000")).runs.length, 176));
  await go(page, "jobs/history");
  await shows(main, /Page 1/);
  await button(page, "Next page").press("Enter");
  await shows(main, /Page 2.*card declined/s);
  await fitsPhone(page, "history-errors");
  const table = region(page, "History").getByRole("table");
  assert.ok(await table.locator(".detail td").evaluateAll((cells) => cells.every((cell) => cell.scrollWidth <= cell.clientWidth)));
  await table.getByRole("link").nth(60).press("ArrowDown");
  const href = await focused();
  assert.equal(href, await table.getByRole("link").nth(61).getAttribute("href"));
  await page.keyboard.press("Enter");
  await region(page, "Details").waitFor();
  for (const step of ["goBack", "reload"]) {
    await page[step]();
    await shows(main, /Page 2/);
    await isFocused(href);
    assert.ok(await page.locator(".table").evaluate((element) => element.scrollTop > 1000), step);
  }

  // New runs do not take the focused one off the first page.
  await button(page, "Previous page").press("Enter");
  await shows(main, /Page 1/);
  await table.getByRole("link").first().press("ArrowDown");
  const first = await focused();
  await charge(150, "");
  await page.waitForResponse(async (response) => response.url().includes("/jobs/history") && (await response.json()).runs.every((run) => !first.includes(`/${encodeURIComponent(run.job)}?`)));
  await isFocused(first);
  await page.getByLabel("Duration").focus();
  await table.locator(`a[href="${first}"]`).waitFor({ state: "detached" });
}

async function jobsAndBatches(page, main) {
  await link(region(page, "History"), "0:300").click();
  await shows(region(page, "Arguments"), /deletes a job once every group has finished it.*--cleanup delete --retention/s);
  await fitsPhone(page, "finished-job");

  await send("shop", [job("shop.reconcile"), job("shop.hang")]);
  await go(page, "jobs/workers");
  await shows(main, /shop.hang.*running for [1-9]\d* s/s);
  await fitsPhone(page, "running");
  await go(page, "groups/workers");
  await shows(region(page, "Members"), /Holds\s+\S+:\d+\s+connected\s+1 message\s*$/);
  await go(page, "jobs/batches");
  await shows(region(page, "Batches"), /shop.charge\s+shop workers\s+failed/);
  await fitsPhone(page, "batch-tasks");
  await link(region(page, "Batches"), "1").click();
  await shows(main, /^(?!.*paid).*shop.charge.*ledger locked/s);
  await fitsPhone(page, "batch-failures");

  // The batch keeps its failure, so the list keeps the job while it is retried.
  await post(`${queue("shop")}/pause`, {});
  await shell("drmqctl dlq retry shop --error ledger --yes");
  await page.reload();
  await shows(main, /^(?!.*paid).*Retried since: 1 pending.*in retry 1/s);
  await post(`${queue("shop")}/resume`, {});

  // The job's page shows the number of the retry, and offers no further retry once the dead letter is deleted.
  await region(page, "Jobs").getByRole("link").click();
  await shows(region(page, "Attempts"), /Attempt 1 of retry 1\s+dead.*Attempt 1\s+dead/s);
  await act(page, main, "Delete");
  await page.reload();
  await shows(main, /Its dead letter was deleted/);
  assert.equal(await button(page, "Retry").count(), 0);

  await go(page, "jobs/workers");
  await link(page, "shop.hang").click();
  await act(page, main, "Cancel job");
  await shows(main, /cancelled: its worker is told to stop/);
  await shows(region(page, "Attempts"), /Attempt 1.*cancelled while it was running/s);

  // The group of a queue without a worker does not exist yet.
  await shell("drmqctl topics create idle --cleanup acked --partitions 1; drmq-send idle --delay 1h later");
  await go(page, "jobs/list?topic=idle&group=workers&state=delayed");
  await shows(region(page, "Jobs"), /^(?!.*Run now).*Cancel job/s);
  await link(page, "0:0").click();
  await shows(main, /^(?!.*Run now).*0:0\s+delayed/s);
}

async function schedules(page, main, dialog) {
  const value = JSON.stringify({ task: "shop.charge", args: ["no funds"] });
  async function isRejected(fields, error) {
    for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label).first().fill(text);
    await button(dialog, "Add schedule").click();
    await shows(dialog.getByRole("alert"), error);
  }

  await go(page, "schedules");
  await button(page, "Add schedule").click();
  await isRejected({ Name: "dues", Topic: "shpo", When: "1d", Value: value }, /no topic "shpo"/);
  await isRejected({ Topic: "shop", Value: "charge" }, /queue of tasks.*shop.charge/);
  await isRejected({ Value: value.replace("charge", "chrage") }, /no job of the task "shop.chrage"/);
  await fitsPhone(page, "schedule-dialog");
  await button(dialog, "Cancel").click();
  assert.doesNotMatch(await shell("drmqctl topics list; drmqctl schedules list"), /shpo|dues/);

  await shell(`drmqctl schedules add dues shop --every 1d --value '${value}' --key k --header a=b --priority 2 --ttl 1h`);
  const before = await get("schedules/dues");
  await button(entry(page, "dues"), "Edit").click();
  await dialog.getByLabel("When").first().fill("0 3 1 1 *");
  await button(dialog, "Save").click();
  await shows(entry(page, "dues"), /0 3 1 1 \* \(UTC\)/);
  const after = await get("schedules/dues");
  for (const field of ["key", "value", "headers", "priority", "partition", "no_overlap"]) assert.deepEqual(after[field], before[field], field);

  await act(page, entry(page, "dues"), "Run now");
  await shows(entry(page, "dues"), /last job failed/);
  await fitsPhone(page, "failed-schedule");
  await entry(page, "dues").getByRole("link", { name: /dead/ }).click();
  await shows(region(page, "Last error"), /no funds/);
  await go(page, "");
  await region(page, "Needs attention").getByRole("link", { name: /dues .*has failed/ }).click();
  await button(entry(page, "dues"), "Edit").click();
  await shell("drmqctl schedules remove dues");
  await shows(main, /No schedules/);
  await button(dialog, "Save").click();
  await dialog.getByRole("alert").waitFor();
  await button(dialog, "Cancel").click();
  assert.deepEqual((await get("schedules")).schedules, []);
}

async function resets(page, dialog) {
  const group = "a-group-with-a-name-that-is-longer-than-its-column";
  async function preview(to) {
    await button(page, "Reset offsets").click();
    await dialog.getByLabel("Continue from").fill(to);
    await button(dialog, "Preview").click();
  }

  await shell(`drmqctl topics create events --partitions 2; for p in 0 1; do seq 5 | drmq-send events --partition $p; done; drmq-recv events -g ${group} --single -n 1`);
  await go(page, "groups");
  assert.ok(await link(page, group).evaluate(({ parentElement: cell }) => cell.scrollHeight <= cell.clientHeight + 1 && cell.scrollWidth <= cell.clientWidth));
  await fitsPhone(page, "long-group");
  await link(page, group).click();
  // One of the two dates has another offset from UTC than today.
  for (const [to, understood] of [["14:55", / 14:55:00 \(UTC\+1[01]:00\)/], ["2026-01-15 9:30 pm", /2026-01-15 21:30:00 \(UTC\+11:00\)/], ["2026-07-15", /2026-07-15 00:00:00 \(UTC\+10:00\)/], ["2026-07-15T00:00Z", /10:00:00/], ["2026-02-31 10:00", /does not exist/]]) {
    await preview(to);
    await shows(dialog, understood);
    await button(dialog, "Cancel").click();
  }
  await preview("0 seconds ago");
  await shows(dialog, /It continues from/);
  await fitsPhone(page, "reset-time");
  await shell("drmq-send events --partition 1 late");
  await dialog.getByLabel("to confirm").fill(group);
  await button(dialog, "Reset").click();
  await dialog.waitFor({ state: "detached" });
  assert.equal(await shell(`drmq-recv events -g ${group} --single -e`), "late");
}

async function topics(page, main, dialog) {
  await go(page, "topics/shop/partitions");
  await button(page, "Send message").click();
  await dialog.getByLabel("Value").fill("hello");
  await button(dialog, "Send").click();
  await shows(dialog, /queue of tasks/);
  await dialog.getByLabel("Use it anyway").check();
  await button(dialog, "Send").click();
  await shows(main, /The message is stored/);

  await go(page, "topics/events/settings");
  await button(page, "Edit").click();
  await dialog.getByLabel("Maximum age").fill("1h");
  await shows(dialog, /delete no message now/);
  await dialog.getByLabel("Maximum age").fill("1s");
  await shows(dialog, /delete up to 11 of 11 messages/);
  await fitsPhone(page, "retention");
  await dialog.getByLabel("Maximum age").fill("");
  await shell("seq -f %01000g 100 | drmq-send events --partition 0");
  await dialog.getByLabel("Size per partition").fill("1K");
  await shows(dialog, /delete about [1-9]\d* of 111 messages/);
  await button(dialog, "Cancel").click();

  const purge = await holdUp(page, "**/purge");
  await button(page, "Purge messages").click();
  await page.keyboard.type("events\n");
  await shows(dialog, /can no longer be cancelled/);
  assert.ok(await button(dialog, "Cancel").isDisabled());
  for (let i = 0; i < 3; i++) await page.keyboard.press("Escape");
  assert.ok(await dialog.isVisible());
  purge();
  await shows(main, /Deleted 111 messages/);

  // The topic is deleted after the dialog's own check.
  const produce = await holdUp(page, "**/produce");
  await button(page, "Send message").click();
  await Promise.all([page.waitForRequest("**/produce"), button(dialog, "Send").click()]);
  await shell("drmqctl topics delete events --yes");
  produce();
  await dialog.getByRole("alert").waitFor();
  assert.doesNotMatch(await shell("drmqctl topics list"), /events/);
}

await shell("drmqctl topics create shop --cleanup acked --partitions 1 --group workers; drmqctl groups alter workers --breaker off");
await scenario("jobs", async (page) => {
  const [main, dialog] = [page.getByRole("main"), page.getByRole("dialog")];

  background(`DRMQ_URL=$url PYTHONPATH='${path(".")}:${path("../../../clients/python")}' exec python3 -B -m drmq shop --processes 1 --concurrency 4`);
  await failures(page, main, dialog);
  await keptPlace(page, main);
  await jobsAndBatches(page, main);
  await schedules(page, main, dialog);
  await resets(page, dialog);
  await topics(page, main, dialog);
}, { timezoneId: "Australia/Sydney" });
