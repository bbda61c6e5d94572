// SPDX-License-Identifier: Apache-2.0
// The list of topics with topic-00001 to topic-10000.
import assert from "node:assert/strict";
import { button, eventually, region, scenario, shell, shows } from "./browser.js";

await scenario("", async (page) => {
  const frames = [];
  page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => frames.push(payload)));
  await page.reload();
  await shows(region(page, "Health"), /10,000 topics/);
  await page.keyboard.type("gt");

  const table = page.getByRole("table", { name: "Topics" });
  await shows(table, /topic-00001/);
  assert.equal(await table.getAttribute("aria-rowcount"), "10001");
  assert.ok((await table.locator("tr").count()) < 50);
  await table.getByRole("link").first().press("ArrowDown");
  assert.equal(await page.locator(":focus").innerText(), "topic-00002");
  await page.locator(".table").evaluate((element) => element.scrollTo(0, element.scrollHeight));
  await shows(table, /topic-10000/);

  await page.getByRole("main").press("/");
  await page.keyboard.type("0777");
  await shows(region(page, "Matching topics"), /11 topics/);
  await shell("seq 5 | drmq-send topic-07775");
  await button(table, "Messages").click();
  await shows(table.locator("tbody tr").first(), /^topic-07775.*\s5\s/s);

  await eventually(() => assert.ok(frames.some((frame) => frame.includes('"sample"'))));
  assert.ok(frames.every((frame) => frame.length < 20_000));
});
