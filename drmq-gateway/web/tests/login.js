// SPDX-License-Identifier: Apache-2.0
// A node with the user "reader", who may read the topic "orders" but not "secrets".
import assert from "node:assert/strict";
import { button, logIn, region, scenario, shell, shows } from "./browser.js";

await scenario("topics", async (page) => {
  const main = page.getByRole("main");

  await shows(region(page, "Account"), /anonymous/);
  await shows(main, /secrets/);
  assert.doesNotMatch(await main.innerText(), /without a login/);

  // The test's node listens only on loopback, so the page is told that it is open.
  const json = { ...(await page.evaluate("fetch('session').then((r) => r.json())")), open: true };
  await page.route("**/session", (route) => route.fulfill({ json }), { times: 1 });
  await page.reload();
  await shows(main, /administer it without a login/);
  await page.getByRole("link", { name: "Log in" }).click();
  await page.getByRole("link", { name: "Back to the dashboard" }).click();
  await page.getByRole("link", { name: "Topics", exact: true }).click();

  await shell("drmqctl config set auth.anonymous none");
  await logIn(page, "reader", "wrong");
  await shows(page.getByRole("alert"), /wrong user name or password/);
  await logIn(page, "reader");
  await shows(region(page, "Account"), /reader/);
  await shows(main, /orders/);
  assert.doesNotMatch(await main.innerText(), /secrets|without a login/);

  const [cookie] = await page.context().cookies();
  assert.ok(cookie.httpOnly && cookie.sameSite === "Strict" && cookie.value.startsWith("drmq_"));
  assert.doesNotMatch(await page.evaluate("document.cookie + JSON.stringify([localStorage, sessionStorage])"), /secret|drmq_/);

  assert.equal(await button(page, "Create topic").count(), 0);
  await page.goto(`${process.env.url}/#/topics/orders/settings`);
  await shows(region(page, "Settings"), /Maximum age/);
  for (const name of ["Send message", "Edit", "Purge messages", "Delete topic"]) assert.equal(await button(page, name).count(), 0, name);
  await shell("drmqctl acl allow reader write --topic 'o*d*s'");
  await page.reload();
  await shows(region(page, "Settings"), /Maximum age/);
  assert.ok(await button(page, "Send message").isEnabled());

  await page.goto(`${process.env.url}/#/topics/secrets`);
  await shows(main, /User reader may not describe topic "secrets"/);

  await button(page, "Log out").click();
  await shows(main, /Log in to DRMQ/);
  assert.deepEqual(await page.context().cookies(), []);
  assert.doesNotMatch(await shell("drmqctl tokens list"), /reader/);

  await logIn(page, "reader");
  await shows(region(page, "Account"), /reader/);
  await shell("drmqctl users remove reader");
  await shows(main, /Your session has ended/);
});
