// SPDX-License-Identifier: Apache-2.0
// The node "events" has the topic "orders" with two partitions, which $token may read.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { background, eventually, scenario, shell } from "./browser.js";

const { url, token, BATS_FILE_TMPDIR: directory } = process.env;
const pidOf = (name) => Number(readFileSync(`${directory}/${name}/pid`, "utf8"));
const send = (value, partition) => shell(`drmq-send orders --partition ${partition} ${value}`);

await scenario("topics", async (page) => {
  const hasValues = (...values) => eventually(async () => assert.deepEqual(await page.evaluate("values.toSorted()"), values));
  const hasState = (state) => eventually(async () => assert.equal(await page.evaluate("source.readyState"), state));

  await page.evaluate(`
    values = [], problems = [], source = new EventSource("topics/orders/stream?offset=earliest&token=${token}");
    source.onmessage = (event) => values.push(JSON.parse(event.data).value);
    source.addEventListener("problem", (event) => problems.push(JSON.parse(event.data)));`);
  await send("a", 0);
  await send("b", 1);
  await hasValues("a", "b");

  // The browser reconnects to a new gateway, whose node does not respond.
  process.kill(pidOf("gateway"), "SIGKILL");
  await hasState(0);
  await send("c", 0);
  process.kill(pidOf("events"), "SIGSTOP");
  try {
    background(`exec drmq-gateway --listen ${new URL(url).host} --timeout 1s`);
    await eventually(async () => assert.ok(await page.evaluate("problems.some((problem) => problem.retriable)")));
  } finally {
    process.kill(pidOf("events"), "SIGCONT");
  }
  await send("d", 1);
  await hasValues("a", "b", "c", "d");

  await shell(`drmqctl tokens revoke ${token.slice(5, 21)}`);
  await hasState(2);
});
