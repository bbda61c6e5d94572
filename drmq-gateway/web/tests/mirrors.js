// SPDX-License-Identifier: Apache-2.0
// A mirrored topic whose mirror has exited, a topic with cold data, and what the overview says about them.
import assert from "node:assert/strict";
import { act, button, entry, fitsPhone, region, scenario, shell, shows } from "./browser.js";

await scenario("", async (page) => {
  const dialog = page.getByRole("dialog");
  const attention = region(page, "Needs attention");

  await attention.getByRole("link", { name: /orders is not being mirrored/ }).click();
  await shows(entry(page, "orders"), /interrupted.*From .*lag 0/s);
  await fitsPhone(page, "mirrors");
  await button(page, "Promote").click();
  await dialog.getByLabel("to confirm").fill("orders");
  await button(dialog, "Promote").click();
  await shows(dialog.getByRole("alert"), /drmq-mirror/);
  await dialog.getByLabel("If it lags").selectOption("yes");
  await button(dialog, "Promote").click();
  await shows(entry(page, "orders"), /promoted/);
  await shell("drmq-send orders 11; drmqctl topics alter orders --local-retention 1d");

  await page.goto(`${process.env.url}/#/cold`);
  await shows(region(page, "Topics"), /orders/);
  await act(page, page, "Flush");
  await shows(page.getByRole("group", { name: "Cold" }), /in 1 object/);
  await fitsPhone(page, "cold");
  assert.equal(await shell("drmq-recv orders -e | xargs"), "1 2 3 4 5 6 7 8 9 10 11");
  await page.goto(`${process.env.url}/#/topics/orders/settings`);
  await shows(region(page, "Settings"), /Local retention\s+1 d/);

  await page.getByRole("link", { name: "Overview" }).click();
  await shows(attention, /nothing is stuck/);
  await shell("drmqctl config set limits.dedup_ids 10; for i in $(seq 20); do drmq-send events --id $i x; done");
  await shows(attention.locator("li.warn"), /dedup-limit shard \d forgets .*Raise limits.dedup_ids/);
  await shell("mv bucket away; touch bucket; drmq-send orders 12; drmqctl cold flush");
  await shows(attention, /cold-failing shard \d cannot use the bucket.*drmqctl cold status/);
  await shell("drmqctl schedules add large orders --every 1s --value $(printf %02000d 0); drmqctl topics alter orders --max-message-bytes 1K");
  await shows(attention, /large cannot fire: \S/);
  await fitsPhone(page, "attention");
  await attention.getByRole("link", { name: /cold-failing/ }).first().click();
  await page.waitForURL(/#\/cold$/);
});
