// SPDX-License-Identifier: Apache-2.0
// The life of a topic, from an empty cluster to the topic's deletion.
import assert from "node:assert/strict";
import { button, eventually, fitsPhone, region, scenario, shell, shows } from "./browser.js";

const MARKUP = '<img src="x" onerror="window.injected = true"><b>bold</b>';

await scenario("topics", async (page) => {
  const main = page.getByRole("main");
  const dialog = page.getByRole("dialog");
  const messages = region(page, "Messages");
  const offsets = async () => (await messages.locator("summary > :nth-child(3)").allInnerTexts()).map(Number);

  await shows(main, /No topics yet/);
  await button(page, "Create topic").press("Enter");
  await page.keyboard.type("notes\n");
  await shows(messages, /No messages/);

  await button(page, "Send message").click();
  await dialog.getByLabel("Value").fill(MARKUP);
  await dialog.getByLabel("Key").fill("<i>key</i>");
  await dialog.getByLabel("Headers").fill("no colon");
  await button(dialog, "Send").click();
  await shows(dialog, /does not have the form/);
  await dialog.getByLabel("Headers").fill("<u>name</u>: <s>value</s>");
  await button(dialog, "Send").click();
  await shows(main, /stored at offset 0 of partition 0/);
  assert.equal(await shell("drmq-recv notes -e"), MARKUP);
  await messages.locator("summary").press("Enter");
  assert.equal(await messages.locator("pre").innerText(), MARKUP);
  await shows(messages, /<i>key<\/i>\s+<u>name<\/u>\s+<s>value<\/s>/);
  assert.equal(await messages.locator("img, b, i, u, s").count(), 0);

  await button(page, "Tail").click();
  await shell(`{ seq 118; printf '\\377\\376\\n'; echo '{"id":12345678901234567890}'; } | drmq-send notes`);
  await eventually(async () => assert.deepEqual((await offsets()).slice(0, 2), [120, 119]));
  await shows(messages, /ff fe/);
  await messages.locator("summary").first().click();
  assert.equal(await messages.locator("pre").innerText(), '{\n  "id": 12345678901234567890\n}');
  await button(page, "Older messages").click();
  await eventually(async () => assert.deepEqual(await offsets(), Array.from({ length: 50 }, (_, i) => 70 - i)));
  await shows(page.getByRole("group", { name: "Messages stored" }), /121/);

  await page.getByRole("link", { name: "Partitions" }).click();
  await shows(region(page, "Partitions"), /3 of 3\s+0\s+121\s+121/);
  await fitsPhone(page, "partitions");

  await page.getByRole("link", { name: "Settings" }).click();
  await button(page, "Edit").click();
  await dialog.getByLabel("Maximum age").fill("7 moons");
  await dialog.getByLabel("to confirm").fill("notes");
  await button(dialog, "Save").click();
  await shows(dialog, /not a positive number/);
  await dialog.getByLabel("Maximum age").fill("7d");
  await button(dialog, "Save").click();
  await shows(region(page, "Settings"), /Maximum age\s+7 d/);
  assert.match(await shell("drmqctl topics describe notes --json"), /"retention_ms": ?604800000/);
  await fitsPhone(page, "settings");

  await button(page, "Purge messages").press("Enter");
  assert.ok(await button(dialog, "Purge").isDisabled());
  await page.keyboard.type("other\n");
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  assert.equal(await shell("drmq-recv notes -e | wc -l"), "121");
  await button(page, "Purge messages").press("Enter");
  await page.keyboard.type("notes\n");
  await shows(main, /Deleted 121 messages/);

  await button(page, "Delete topic").press("Enter");
  assert.ok(await button(dialog, "Delete").isDisabled());
  await page.keyboard.type("notes\n");
  await shows(main, /No topics yet/);

  await button(page, "Create topic").click();
  await dialog.getByLabel("Name").fill("pair");
  await dialog.getByRole("spinbutton", { name: /^Replicas/ }).fill("2");
  await dialog.getByRole("combobox", { name: /^Racks/ }).selectOption("distinct");
  await button(dialog, "Create").click();
  await shows(dialog, /needs as many racks/);
  await dialog.getByRole("combobox", { name: /^Racks/ }).selectOption("any");
  await button(dialog, "Create").click();
  await page.getByRole("link", { name: "Partitions" }).click();
  await shows(region(page, "Partitions"), /2 of 2/);

  await page.getByRole("link", { name: "Settings" }).click();
  await button(page, "Change replicas").click();
  await dialog.getByRole("spinbutton", { name: /^Replicas/ }).fill("1");
  assert.ok(await button(dialog, "Change").isDisabled());
  await dialog.getByRole("spinbutton", { name: /^Replicas/ }).fill("3");
  await button(dialog, "Change").click();
  await shows(region(page, "Replicas"), /Replicas\s+3\s+Racks/);
  await shell("drmqctl topics delete pair --yes");
});
