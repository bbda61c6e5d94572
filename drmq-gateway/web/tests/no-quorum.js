// SPDX-License-Identifier: Apache-2.0
// Logging in to a closed cluster of three nodes that has lost its quorum. The user "boss" is an administrator.
import assert from "node:assert/strict";
import { button, eventually, fitsPhone, logIn, region, scenario, shell, shows } from "./browser.js";

const asBoss = (command) => shell(`DRMQ_USER=boss DRMQ_PASSWORD_FILE=$BATS_FILE_TMPDIR/boss.password ${command}`);

await scenario("", async (page) => {
  const main = page.getByRole("main");
  const status = (method, path) => page.evaluate(async (a) => (await fetch(a.path, { method: a.method, headers: { "X-Requested-With": "test" } })).status, { method, path });

  await shows(main, /Log in to DRMQ/);
  await asBoss('drmqctl -b "$(cluster_address 3)" topics list');
  await eventually(async () => assert.equal(await status("GET", "health"), 200));
  await shell("cluster_kill 1; cluster_kill 2");
  await eventually(async () => assert.match(await asBoss('drmqctl -b "$(cluster_address 3)" metrics'), /^drmq_no_quorum_seconds\{shard="0"\} [\d.]*[1-9]/m));
  // The gateway has no login of its own.
  await eventually(async () => assert.match(await (await fetch(`${process.env.url}/health`)).text(), /has no leader/));
  assert.equal(await status("GET", "health"), 503);
  await logIn(page, "boss", "wrong");
  await shows(page.getByRole("alert"), /wrong user name or password/);
  await logIn(page, "boss");
  await shows(main, /This session is read-only/);
  await shows(region(page, "Health"), /Unavailable/);
  await shows(page.getByRole("group", { name: "Work queue backlog" }), /unknown/);
  await shows(main, /they lack node 1, node 2/);
  await fitsPhone(page, "no-quorum");
  await page.getByRole("link", { name: "Topics", exact: true }).click();
  await shows(main, /may not load until the quorum is back.*1 topic · size unknown/s);

  // It stays read-only when changes are possible again, and ends with the logout.
  await shell("cluster_node_start 1");
  await shows(main, /The quorum is back/);
  assert.ok(await button(page, "Create topic").isDisabled());
  assert.equal(await status("DELETE", "topics/orders"), 403);
  const cookies = await page.context().cookies();
  assert.doesNotMatch(cookies[0].value, /secret/);
  await button(page, "Log out").click();
  await shows(main, /Log in to DRMQ/);
  await page.context().addCookies(cookies);
  assert.equal(await status("GET", "session"), 401);

  // A node that has restarted without a quorum admits nobody.
  await shell("cluster_kill 1; cluster_kill 3; cluster_node_start 3");
  await eventually(() => shell('curl -s --noproxy "*" -m 5 "http://$(cluster_address 3)/health"'));
  await eventually(async () => {
    await logIn(page, "boss");
    await button(page, "Log in").waitFor();
    assert.match(await page.getByRole("alert").innerText(), /The cluster has no quorum/);
  });
  await fitsPhone(page, "login");
});
