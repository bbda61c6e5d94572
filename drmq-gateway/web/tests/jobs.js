// SPDX-License-Identifier: Apache-2.0
// Creates a queue, fixes its jobs, manages a schedule, and resets and deletes the group.
import assert from "node:assert/strict";
import { act, button, entry, eventually, fitsPhone, region, scenario, shell, shows } from "./browser.js";

await scenario("topics", async (page) => {
  const dialog = page.getByRole("dialog");
  const jobs = region(page, "Jobs");
  const go = (hash) => page.goto(`${process.env.url}/#/${hash}`);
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

  await shell(`drmq-send mail poison junk; drmq-recv mail -g workers -e --exec 'echo "<i>no recipient</i>" >&2; exit 100' 2>/dev/null`);
  await go("groups/workers/jobs?state=dead");
  await shows(jobs, /exit status 100.*<i>no recipient<\/i>\s+poison.*junk/s);
  await fitsPhone(page, "jobs");
  await act(page, entry(page, "0:2"), "Delete");
  await act(page, entry(page, "0:1"), "Retry");
  await shows(jobs, /queued again as 0:3.*No dead jobs/s);
  await button(jobs, "Delayed").click();
  await shows(jobs, /priority 2.*<b>later<\/b>/s);
  await act(page, entry(page, "0:0"), "Run now");
  await button(jobs, "Ready").click();
  await act(page, entry(page, "0:3"), "Cancel job");
  await eventually(async () => assert.equal(await list("ready"), "0:0"));

  await go("schedules");
  await act(page, page, "Add schedule", { Name: "nightly", Topic: "mail", When: "0 3 1 1 *", Value: "report" });
  await act(page, entry(page, "nightly"), "Run now");
  await act(page, entry(page, "nightly"), "Pause");
  await shows(entry(page, "nightly"), /paused.*0 3 1 1 \* \(UTC\)/s);
  await fitsPhone(page, "schedules");
  await act(page, entry(page, "nightly"), "Remove");
  await shows(page.getByRole("main"), /No schedules/);

  assert.equal(await shell("drmq-recv mail -g readers --single -e | tail -n 1"), "report");
  await go("groups/readers");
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
