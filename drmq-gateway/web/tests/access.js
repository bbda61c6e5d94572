// SPDX-License-Identifier: Apache-2.0
// Administers a user, and aborts a transaction.
import assert from "node:assert/strict";
import { act, background, button, entry, fitsPhone, logIn, region, scenario, shell, shows } from "./browser.js";

await scenario("access", async (page) => {
  const go = (hash) => page.goto(`${process.env.url}/#/${hash}`);

  await act(page, page, "Add user", { Name: "anna", Password: "the secret of anna" });
  await act(page, entry(page, "anna"), "Change", { "Produced bytes/s": "10 MB/s", Connections: "40" });
  await shows(entry(page, "anna"), /produces up to 10 MiB\/s · up to 40 connections/);
  // The dialog must not undo what somebody else changes while it is open.
  await button(entry(page, "anna"), "Change").click();
  await page.getByRole("dialog").getByLabel("Connections").fill("50");
  await shell("drmqctl quota set anna --produce 20M");
  await button(page.getByRole("dialog"), "Change").click();
  await shows(entry(page, "anna"), /produces up to 20 MiB\/s · up to 50 connections/);
  await fitsPhone(page, "users");
  await go("access/rules");
  await act(page, page, "Grant", { User: "anna", Pattern: "orders*" });
  await shows(region(page, "Rules"), /anna\s+topic\s+orders\*\s+read/);
  await act(page, page, "Add ACL", { Principal: "User:CN=x,O=y", Name: "signed" });
  await shows(region(page, "ACLs"), /User:CN=x,O=y\s+allow\s+read\s+topic\s+signed/);
  await fitsPhone(page, "rules");
  await act(page, region(page, "ACLs"), "Remove");
  await shows(region(page, "ACLs"), /No ACLs/);
  await go("access/tokens");
  await act(page, page, "Create token", { User: "anna", Label: "<b>ci</b>" });
  await shows(region(page, "Tokens"), /<b>ci<\/b>/);
  const headers = { Authorization: `Bearer ${await page.locator(".secret").innerText()}` };
  assert.equal((await fetch(`${process.env.url}/topics`, { headers })).status, 200);
  await fitsPhone(page, "tokens");
  await go("access/connections");
  await shows(region(page, "Connections"), /anna\s+\d\s+127\.0\.0\.1/);
  await shows(region(page, "Traffic by user"), /anna\s+\d+\s+[\d.]+\/s/);
  await fitsPhone(page, "connections");
  await go("access/tokens");
  await act(page, page, "Revoke");
  assert.equal((await fetch(`${process.env.url}/topics`, { headers })).status, 401);

  // Input of more than 16 MiB is streamed as a transaction, which stays open for as long as the pipe.
  background("{ yes $(printf %01000d 0) | head -n 20000; tail -f /dev/null; } | drmq-send orders --atomic --transaction-timeout 10min");
  // The test does not wait a minute for it to grow old.
  await page.route("**/transactions", async (route) => {
    const { transactions } = await (await fetch(route.request().url())).json();
    await route.fulfill({ json: { transactions: transactions.map((t) => ({ ...t, age_ms: t.age_ms + 120_000 })) } });
  });
  await go("");
  await region(page, "Needs attention").getByRole("link", { name: /transaction open for 2 min/ }).click();
  await page.unrouteAll({ behavior: "wait" });
  await shows(region(page, "Open transactions"), /ongoing.*1 partition/s);
  await fitsPhone(page, "transactions");
  await button(page, "Abort").click();
  await shows(page.getByRole("dialog"), /readers of: orders\/0/);
  await button(page.getByRole("dialog"), "Abort").click();
  await shows(region(page, "Open transactions"), /No open transactions/);
  assert.equal(await shell("drmq-recv orders -e"), "");

  await go("login");
  await logIn(page, "anna");
  await button(page, "Log out").waitFor();
  await go("access");
  await shows(entry(page, "anna"), /1 rule/);
  assert.equal(await button(page, "Change").count(), 0);
  await go("");
  await shows(region(page, "Needs attention"), /nothing is stuck/);
});
