// SPDX-License-Identifier: Apache-2.0
// Finding messages: large ones, those of a compacted topic, by search and by time. Copying and exporting them.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { button, eventually, fitsPhone, letTimePassUntil, region, scenario, shell, shows } from "./browser.js";

await shell(`perl -e 'printf "%02d%s\\n", $_, "x" x 900000 for 0 .. 11' | drmq-send large
  drmqctl topics create prices --cleanup compact
  { seq -f cold%g:1 60; seq -f hot:%g 20000; } | drmq-send prices -K :
  drmqctl topics create orders --partitions 3
  seq 30000 | sed 's/.*/customer-&:{"order": &}/' | drmq-send orders -K :
  drmq-send orders --key vip -H 'trace=a b' 'A Needle'
  drmqctl clean --wait`);

await scenario("topics/large", run, { permissions: ["clipboard-read", "clipboard-write"], timezoneId: "Asia/Kolkata" });

async function run(page) {
  const messages = region(page, "Messages");
  const offsets = async () => (await messages.locator("summary > :nth-child(3)").allInnerTexts()).map((text) => Number(text.replaceAll(",", "")));
  const lists = (expected) => eventually(async () => assert.deepEqual(await offsets(), expected));
  const down = (from, n) => Array.from({ length: n }, (_, i) => from - i);
  async function search(by, term) {
    if ((await page.getByLabel("Search by").inputValue() || "text") !== by.toLowerCase()) await page.getByLabel("Search by").selectOption(by);
    await page.getByLabel("Search for").fill(term);
    await button(page, "Search").click();
  }
  async function save(action) {
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, action).click()]);
    return (await readFile(await download.path(), "utf8")).trim().split("\n").map((line) => JSON.parse(line));
  }

  await lists(down(11, 12));
  await messages.locator("summary").first().click();
  await button(page, "Copy value").click();
  await eventually(async () => assert.equal(await page.evaluate("navigator.clipboard.readText().then((text) => text.length)"), 900_002));
  for (const action of ["Export page", "Export all"]) {
    assert.deepEqual((await save(action)).map((m) => [m.offset, m.value.length]), down(11, 12).reverse().map((offset) => [offset, 900_002]));
  }

  await page.goto(`${process.env.url}/#/topics/prices`);
  await lists([20_059, ...down(59, 49)]);
  await button(page, "Older messages").click();
  await lists(down(10, 11));
  assert.ok(await button(page, "Older messages").isDisabled());
  await button(page, "Newer messages").click();
  await lists([20_059, ...down(59, 49)]);

  await page.goto(`${process.env.url}/#/topics/orders`);
  await shows(messages, /A Needle/);
  const all = await save("Export all");
  assert.equal(all.length, 30_001);
  for (const partition of [0, 1, 2]) assert.ok(all.filter((m) => m.partition === partition).every((m, i) => m.offset === i));
  await search("Text", "99}");
  assert.equal((await save("Export all")).length, 300);
  await shows(messages, /Saved 300 messages/);
  for (const found of [100, 150]) {
    await button(page, "Search further").click();
    await shows(messages, new RegExp(`Stopped: ${found} found in [\\d,]+ messages, 50 of them on this page`));
  }
  await page.reload();
  await button(page, "Newer messages").click();
  await shows(messages, /Stopped: 100 found/);
  await page.getByLabel("Search for").fill("other");
  await shows(messages, /Not applied yet: the list shows the matches of “99}”/);
  await search("Text", "needle");
  await shows(messages, /Finished: 1 found in 30,001 messages.*vip\s+A Needle/s);
  await search("Key", "customer-7");
  await shows(messages, /Finished: 1 found.*"order": 7\}/s);
  await page.getByLabel("Search at most").selectOption("10000");
  await search("Header", "trace: a b");
  await shows(messages, /Stopped: 1 found in [\d,]+ messages.*A Needle/s);
  await messages.locator("summary").click();
  await save("Export all");
  await shows(messages, /reached its limit, and has only the newest 1 message/);
  await fitsPhone(page, "search");
  await button(page, "Search further").click();
  await shows(messages, /: 1 found in [\d,]+ messages, 0 of them on this page/);

  await search("Text", "needle");
  await shows(messages, /1 found in [\d,]+ messages\n/);
  await page.route("**/messages?*", () => {}, { times: 1 }); // never responds
  await search("Text", "order");
  await button(page, "Cancel").click();
  await shows(messages, /Stopped: 0 found/);
  await button(page, "Search further").click();
  await shows(messages, /Stopped: 50 found/);
  await page.route("**/messages?*", () => {}, { times: 1 });
  await button(page, "Export all").click();
  await button(page, "Cancel export").click();
  await button(page, "Cancel export").waitFor({ state: "detached" });

  // The form takes whole seconds, in the browser's time zone.
  const time = Math.ceil(Date.now() / 1000) * 1000;
  await letTimePassUntil(time, "the next message must be later than that");
  await shell("drmq-send orders late");
  await page.getByLabel("Search for").fill("");
  const localTime = new Date(time + 330 * 60_000).toISOString().slice(0, 19).replace(/:00$/, "");
  await page.getByLabel("From time").fill(localTime);
  await button(page, "Go to").click();
  await eventually(async () => assert.deepEqual(await messages.locator("summary > :nth-child(6)").allInnerTexts(), ["late"]));
  await button(page, "Older messages").click();
  await shows(messages.locator("summary").first(), /A Needle/);
  await fitsPhone(page, "messages");

  // A search begins anew after "Go to". "Go to" during a search limits it and its export, and says so.
  async function goToTime() {
    await page.getByLabel("From time").fill(localTime);
    await button(page, "Go to").click();
  }
  await goToTime();
  await page.getByLabel("Search at most").selectOption("1000000");
  await search("Text", "le");
  await shows(messages, /Finished: 1 found in 30,002 messages.*A Needle/s);
  await search("Text", "a");
  await shows(messages, /Finished: 2 found/);
  await goToTime();
  await shows(messages, /Finished: 1 found in 1 message from \d{4}-.* on\s+Search earlier messages too/);
  assert.deepEqual((await save("Export from there")).map((m) => m.value), ["late"]);
  await fitsPhone(page, "search-from");
  await button(page, "Search earlier messages too").click();
  await shows(messages, /Finished: 2 found/);
}
