// SPDX-License-Identifier: Apache-2.0
// The dashboard behind nginx, under the prefix /drmq. The user "reader" may read the topic "orders".
import assert from "node:assert/strict";
import { button, eventually, logIn, region, scenario, shows } from "./browser.js";

await scenario("topics", async (page) => {
  let frames = 0;
  page.on("websocket", (socket) => socket.on("framereceived", () => frames++));
  await logIn(page, "reader");
  await shows(region(page, "Account"), /reader/);
  await shows(page.getByRole("main"), /orders/);
  await eventually(() => assert.ok(frames > 2, "the live feed arrives"));
  assert.equal((await page.context().cookies())[0].path, "/drmq");

  // The proxy or the browser would change these names in a path.
  for (const group of ["shop/billing", ".."]) {
    await page.goto(`${process.env.url}/#/groups/${encodeURIComponent(group)}`);
    await page.reload();
    await shows(page.getByRole("main"), /orders/);
  }

  await button(page, "Log out").click();
  await shows(page.getByRole("main"), /Log in to DRMQ/);
});
