// SPDX-License-Identifier: Apache-2.0
// A mirrored topic whose mirror has exited, and a topic with cold data.
import assert from "node:assert/strict";
import { act, button, entry, fitsPhone, region, scenario, shell, shows } from "./browser.js";

await scenario("mirrors", async (page) => {
  const dialog = page.getByRole("dialog");

  await shows(entry(page, "orders"), /From .*lag 0/s);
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
});
