// SPDX-License-Identifier: Apache-2.0
// Creates a queue, fixes its jobs, manages a schedule, and resets and deletes the group.
import assert from "node:assert/strict";
import { act, button, entry, eventually, fitsPhone, go, link, region, scenario, shell, shows } from "./browser.js";

await scenario("topics", async (page) => {
  const dialog = page.getByRole("dialog");
  const jobs = region(page, "Jobs");
  const list = (state) => shell(`drmqctl jobs list workers mail --state ${state} | cut -f1 | xargs`);

  await page.getByRole("button", { name: /Create/ }).click();
  await dialog.getByLabel("Name").fill("mail");
  await dialog.getByLabel("Maximum age").fill("1 Year");
  await dialog.getByLabel("Size per partition").fill("10 GB");
  await button(dialog, "Create").click();
  await page.getByRole("button", { name: /Send/ }).click();
  assert.match(await shell("drmqctl topics list"), /retention=365d, retention-bytes=10G/);
  await dialog.getByLabel("Value").fill("<b>later</b>");
  await dialog.getByLabel("Delay").fill("2 hours");
  await dialog.getByLabel("Priority").fill("2");
  await button(dialog, "Send").click();
  await shows(page.getByRole("main"), /stored at offset 0/);

  await shell(`drmq-send mail poison junk; drmq-recv mail -g workers -e --exec 'echo "<i>no recipient</i>" >&2; exit 100' 2>/dev/null || [ $? = 1 ]`);
  await go(page, "jobs/list?group=workers&state=dead");
  await shows(jobs, /exit status 100.*<i>no recipient<\/i>\s+poison.*junk/s);
  await shows(jobs, /Waiting 0\s*Running 0\s*Delayed 1\s*Retrying 0\s*Dead 2/);
  await fitsPhone(page, "jobs");
  await jobs.getByLabel("Id, argument or error").fill("JUNK");
  await shows(jobs, /^(?!.*poison).*junk/s);
  await jobs.getByLabel("Id, argument or error").fill("");
  await act(page, entry(page, "0:2"), "Delete");
  await act(page, entry(page, "0:1"), "Retry");
  await shows(jobs, /Job 0:1 queued again.*No dead jobs/s);
  await shell("drmq-send invoices --id 'invoice <4711>' a");
  await go(page, "jobs/search");
  await page.getByLabel("Find a job by its id").fill("invoice <4711>");
  await page.keyboard.press("Enter");
  await shows(page.getByRole("main"), /invoice <4711>\s+waiting/);
  await go(page, "jobs/job/mail/0%3A1");
  await shows(region(page, "Details"), /0:3, first 0:1/);
  await shell("drmqctl topics delete invoices --yes");
  await go(page, "jobs/list?group=workers&state=dead");
  await button(jobs, "Delayed 1").click();
  await shows(jobs, /priority 2.*<b>later<\/b>/s);
  await act(page, entry(page, "0:0"), "Run now");
  await button(jobs, "Waiting 2").click();
  await act(page, entry(page, "0:3"), "Cancel job");
  await eventually(async () => assert.equal(await list("ready"), "0:0"));

  const post = async (route, body) => (await fetch(`${process.env.url}/consumer-groups/workers/topics/mail/${route}`, { method: "POST", body: JSON.stringify(body) })).json();
  const { lease } = (await post("receive", { wait_ms: 30_000, lease_ms: 600_000 })).messages[0];
  await post("extend", { lease, lease_ms: 600_000, progress: [JSON.stringify({ done: 3, total: 10, message: "<u>sending</u>" })] });
  await button(jobs, "Running 1").click();
  await shows(jobs, /3 of 10\s+<u>sending<\/u>/);
  await link(jobs, "0:0").click();
  await shows(region(page, "Progress"), /3 of 10\s+<u>sending<\/u>/);
  await post("release", { lease });

  assert.match(await shell("drmqctl groups list"), /drmqctl-redrive/);
  await go(page, "groups");
  await shows(page.getByRole("main"), /^(?!.*drmqctl-redrive).*Work queue/s);

  // The broker's real list, an hour later.
  await page.route(/\/consumer-groups\?/, async (route) => {
    const list = await (await route.fetch()).json();
    for (const row of list.groups) row.oldest_due_ms += 3_600_000;
    await route.fulfill({ json: list });
  });
  await go(page, "");
  await shows(region(page, "Needs attention"), /1 message waiting in mail, the oldest for/);
  await page.unrouteAll({ behavior: "ignoreErrors" });

  await go(page, "schedules");
  await act(page, page, "Add schedule", { Name: "nightly", Topic: "mail", When: "0 3 1 1 *", Value: "report" });
  await act(page, entry(page, "nightly"), "Run now");
  await act(page, entry(page, "nightly"), "Pause");
  await shows(entry(page, "nightly"), /paused.*0 3 1 1 \* \(UTC\).*Last job: 0:4, (ready|running|done|ended)/s);
  await fitsPhone(page, "schedules");
  await act(page, entry(page, "nightly"), "Remove");
  await shows(page.getByRole("main"), /No schedules/);
  await button(page, "Add schedule").click();
  for (const [name, value] of Object.entries({ name: "alone", topic: "mail", when: "1d", value: "report" })) await dialog.locator(`[name=${name}]`).fill(value);
  await dialog.getByLabel("If the previous job").selectOption("skip");
  await button(dialog, "Add schedule").click();
  await shows(entry(page, "alone"), /no overlap/);

  assert.equal(await shell("drmq-recv mail -g readers --single -e | tail -n 1"), "report");
  await go(page, "groups/readers");
  await button(page, "Reset offsets").click();
  await dialog.getByLabel("Continue from").fill("1");
  await button(dialog, "Preview").click();
  await shows(dialog, /goes back by 4 offsets, and skips 0/);
  await fitsPhone(page, "reset");
  assert.equal(await shell("drmq-recv mail -g readers --single -e"), "");
  await dialog.getByLabel("to confirm").fill("readers");
  await button(dialog, "Reset").click();
  await dialog.waitFor({ state: "detached" });
  assert.equal(await shell("drmq-recv mail -g readers --single -e | xargs"), "poison junk report");
  await act(page, page, "Delete group", { "to confirm": "readers" });
  assert.doesNotMatch(await shell("drmqctl groups list"), /readers/);
});
