// SPDX-License-Identifier: Apache-2.0
// The overview under load, a killed leader, a lost quorum, and the loss of the cluster and of the gateway.
import assert from "node:assert/strict";
import { background, button, eventually, fitsPhone, letTimePassUntil, region, scenario, shell, shows } from "./browser.js";

await shell("seq 1000 | drmq-send early");
await letTimePassUntil(Math.ceil(Date.now() / 10_000) * 10_000, "live samples replace the history's step in which the page is opened");

await scenario("", async (page) => {
  const health = region(page, "Health");
  const chip = (node) => page.locator(`[data-node="${node}"] [data-shard="1"]`);

  // Those messages were sent before any page was open, so only the nodes can have recorded them.
  await eventually(async () => assert.match(await region(page, "Throughput").locator("svg").textContent(), /[1-9][\d.]*K?\/s/));
  background(`perl -e '$| = 1; print "x\\n" x 10 while defined select undef, undef, undef, 0.05' | drmq-send load`);
  await shows(health, /Healthy\s+All 3 nodes are up/);
  await shows(page.getByRole("group", { name: "Messages in" }), /\s[1-9][\d.]*K?\/s/);
  await shows(region(page, "Latency"), /p99 [\d.]+ m?s/);
  await shows(region(page, "Disk use"), /Log size [\d.]+ [KM]iB/);
  await shows(region(page, "Busiest topics"), /load/);
  await eventually(async () => assert.match(await region(page, "Throughput").locator("path.line").first().getAttribute("d"), /L/));
  await page.getByRole("img", { name: "Graph of throughput" }).press("ArrowLeft");
  await shows(region(page, "Throughput"), /at \d\d:\d\d:\d\d/);

  const pageColor = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await pageColor();
  await button(page, "Switch to the dark theme").press("Enter");
  await page.reload();
  await button(page, "Switch to the light theme").waitFor();
  assert.notEqual(await pageColor(), light);

  await page.keyboard.type("gc");
  await eventually(async () => assert.equal(await chip(await shell("cluster_leader 1")).getAttribute("data-role"), "leader"));

  // The announcement of the winner is shown for a limited time, so record it.
  await page.evaluate(() => {
    window.announced = new Set();
    const record = () => document.querySelectorAll(".news.info").forEach((news) => window.announced.add(news.parentElement.dataset.node));
    new MutationObserver(record).observe(document.body, { subtree: true, childList: true, attributes: true });
  });
  const killed = await shell("cluster_leader 1");
  await shell(`cluster_kill ${killed}`);
  await shows(health, new RegExp(`Degraded\\s+Node ${killed} is down`));
  await eventually(async () => {
    const winner = await shell("cluster_leader 1");
    assert.equal(await chip(winner).getAttribute("data-role"), "leader");
    assert.equal(await chip(killed).getAttribute("data-role"), "offline");
    assert.ok(await page.evaluate((node) => window.announced.has(node), winner));
    assert.match(await region(page, "Recent events").innerText(), new RegExp(`Node ${winner} leads shard 1`));
  });
  await shows(region(page, "Recent events"), new RegExp(`Node ${killed} is down`));
  await shows(region(page, "Replica lag"), new RegExp(`Node ${killed}\\s+offline`));
  await shows(region(page, "Racks and balance"), new RegExp(`degraded.*No rack.*Node ${killed}\\s+1 replica\\s+down`, "s"));
  await fitsPhone(page, "cluster");
  await page.setViewportSize({ width: 390, height: 844 });
  await eventually(async () => assert.ok(await page.locator(".topology").evaluate((svg) => svg.getScreenCTM().a > 0.95)));
  assert.match(await page.locator(".topology").textContent(), new RegExp(`to ${killed}: no link`));
  await page.setViewportSize({ width: 1400, height: 900 });

  const [second, third] = (await shell("cluster_live")).split("\n");
  await shell(`cluster_kill ${second}`);
  await shows(health, /Unavailable\s+Shard 0 has no leader, shard 1 has no leader/);
  await page.locator(".crown.vacant").first().waitFor();
  await page.locator(`[data-node="${third}"] [data-role="candidate"]`).first().waitFor();

  await shell(`cluster_kill ${third}`);
  await shows(page.getByRole("alert"), /cannot reach any node/);
  await shows(health, /Health unknown/);
  await shell("for node in 1 2 3; do cluster_node_start $node; done");
  await shows(health, /Healthy/);

  await shell('kill "$(cat "$BATS_FILE_TMPDIR/gateway/pid")"');
  await shows(page.getByRole("alert"), /connection to the gateway is lost.*figures below are from/s);
  // The port is free as soon as the first gateway has closed it.
  background(`until drmq-gateway --listen ${new URL(process.env.url).host}; do :; done`);
  await shows(health, /Healthy/);
  assert.equal(await page.getByRole("alert").count(), 0);
});
