// SPDX-License-Identifier: Apache-2.0
// A work queue with a leased message, a dead letter and a waiting message.
import assert from "node:assert/strict";
import { background, button, eventually, fitsPhone, link, region, scenario, shell, shows } from "./browser.js";

async function post(action, body) {
  const response = await fetch(`${process.env.url}/consumer-groups/workers/topics/jobs/${action}`, { method: "POST", body: JSON.stringify(body) });
  assert.equal(response.status, 200);
  return response.json();
}

const receive = async () => (await post("receive", { consumer_id: "<b>worker</b>", lease_ms: 600_000, wait_ms: 10_000 })).messages[0];
const isPaused = async () => /"paused": ?true/.test(await shell("drmqctl groups list --json"));

await scenario("groups", async (page) => {
  const dialog = page.getByRole("dialog");
  const [attention, letters] = [region(page, "Needs attention"), region(page, "Jobs")];
  const why = region(page, "Why is this message here?");

  await shows(page.getByRole("main"), /No consumer groups yet/);
  await shell("drmq-send jobs slow poison waiting");
  await shell("drmqctl groups alter workers --queue jobs --concurrency 50");
  await receive();
  await post("nack", { lease: (await receive()).lease, reject: true, reason: "no such <b>customer</b>" });
  await shows(region(page, "Consumer groups"), /workers\s+jobs\s+Work queue\s+\D+\d+\s+1\s+1\s+2/);
  await page.getByLabel("Filter groups").fill("work");
  await fitsPhone(page, "groups");

  await page.getByRole("link", { name: "workers" }).press("Enter");
  await shows(region(page, "Active leases"), /jobs\s+0\s+0\s+1\s+<b>worker<\/b>\s+1\s+9 min \d+ s/);
  await shows(region(page, "Limits"), /jobs\s+concurrency\s+50\s+administrator/);
  await page.goBack();
  await eventually(async () => assert.equal(await page.getByLabel("Filter groups").inputValue(), "work"));
  await page.goForward();
  await shows(region(page, "Members"), /<b>worker<\/b>/);
  await button(region(page, "Active leases"), "0").click();
  await shows(why, /Offset 0: Leased.*held by <b>worker<\/b>/s);
  await why.getByLabel("Offset").fill("1");
  await page.keyboard.press("Enter");
  await shows(why, /Offset 1: Dead letter/);
  await fitsPhone(page, "group");

  await button(page, "Pause").click();
  assert.ok(!(await isPaused()));
  await button(dialog, "Pause").click();
  await shows(page.getByRole("main"), /Delivery of jobs is paused/);
  assert.ok(await isPaused());
  await button(page, "Resume").click();
  await button(dialog, "Resume").click();
  await eventually(async () => assert.ok(!(await isPaused())));

  await shell("drmqctl topics create flood");
  background(`perl -e '$| = 1; print "x\\n" x 3, "" x select undef, undef, undef, 0.2 while 1' | drmq-send flood`);
  background("drmq-recv flood -g slow --exec 'exec tail -f /dev/null --pid=$PPID'");
  await page.getByRole("link", { name: "Overview" }).click();
  await shows(attention, /workers has 1 dead letter from jobs/);
  await shows(attention, /slow is falling behind: \d+ messages waiting in flood/);
  await fitsPhone(page, "overview");

  // Of the group's topics, the page opens one that has dead letters.
  await shell("drmqctl topics create another; drmq-recv another -g workers -e");
  await page.goto(`${process.env.url}/#/jobs/list?group=workers&state=dead`);
  await shows(letters, /Dead 1.*poison/s);
  await page.goBack();

  await attention.getByRole("link", { name: /dead letter/ }).click();
  await shows(region(page, "Failures"), /1 job.*no such <b>customer<\/b>/s);
  await link(page, "No task name").click();
  await shows(letters, /0:1.*no such <b>customer<\/b>\s+poison/s);
  await button(page, "Redrive").click();
  await shows(dialog, /Every group that reads jobs/);
  await button(dialog, "Redrive").click();
  await shows(letters, /Sent 1 message back.*No dead jobs/s);
  assert.equal(await shell("drmq-recv jobs -e | xargs"), "slow poison waiting poison");
  await page.getByRole("link", { name: "Overview" }).click();
  await eventually(async () => assert.doesNotMatch(await attention.innerText(), /Checking|dead letter from/));
});
