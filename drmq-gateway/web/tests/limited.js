// SPDX-License-Identifier: Apache-2.0
// Follows the links that users with few rights are offered. None may lead to a denial.
import assert from "node:assert/strict";
import { button, eventually, fitsPhone, go, logIn, region, scenario, shell, shows } from "./browser.js";
import { job, post, queue, send, times, work } from "./worker.js";

await shell("drmqctl topics create mail inbox denied --cleanup acked --partitions 1; drmqctl topics create audit");
for (const topic of ["mail", "inbox", "denied"]) {
  await send(topic, times(3, (i) => job("shop.welcome", i)));
  await work(topic, 1, { reason: "ValueError: no address", reject: true });
  await post(`${queue(topic)}/receive`, { consumer_id: "web-1", lease_ms: 600_000, wait_ms: 30_000 });
  await shell(`drmqctl schedules add to-${topic} ${topic} --every 1d; drmqctl schedules run to-${topic}`);
}
await shell(`drmq-recv mail -g other -n 1 --exec 'exit 100' || [ $? = 1 ]
  drmq-send audit x; drmq-recv audit -g hidden -e
  for user in clerk watcher; do echo "the secret of $user" | drmqctl users add $user --password-file - $([ $user = clerk ] || echo --monitor); done
  for topic in mail audit denied; do drmqctl acl allow clerk read --topic $topic; done
  drmqctl acl allow clerk write --topic inbox; drmqctl acl allow clerk read --group workers; drmqctl acl allow clerk write --group other
  drmqctl acl add clerk deny read --topic denied
  drmqctl config set auth.anonymous none`);

await scenario("", async (page) => {
  const main = page.getByRole("main");
  const [denials, pending] = [[], new Set()];

  page.on("response", (response) => response.status() === 403 && denials.push(`${response.url()} on ${page.url()}`));
  page.on("request", (request) => pending.add(request));
  for (const end of ["requestfinished", "requestfailed"]) page.on(end, (request) => pending.delete(request));

  /** Returns the addresses that were visited, without their filters other than the queue, and the buttons on them. */
  async function crawl(user) {
    const shape = (href) => `${href.split("?")[0].replace(/\/\d+%3A\d+$/, "")} ${/topic=(\w+)/.exec(href)?.[1] ?? ""} ${/group=other/.exec(href) ?? ""}`.trim();
    const [links, buttons] = [new Map([["#/", "#/"]]), new Set()];

    await logIn(page, user);
    await shows(region(page, "Account"), new RegExp(user));
    pending.clear();
    for (const href of links.values()) {
      await go(page, href.slice(2));
      await eventually(async () => {
        await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
        assert.doesNotMatch(await main.innerText(), /Loading|Checking/);
        assert.equal(pending.size, 0);
      });
      if (/may not|Only an? (admin|monitor)/.test(await main.innerText())) denials.push(href);
      for (const next of await page.locator("a[href^='#/']").evaluateAll((all) => all.map((a) => a.getAttribute("href")))) if (!links.has(shape(next))) links.set(shape(next), next);
      for (const text of await main.getByRole("button").allInnerTexts()) buttons.add(text);
    }
    assert.deepEqual(denials, []);
    assert.deepEqual([...buttons].filter((text) => /^(Retry( all.*)?$|Delete|Redrive|Pause|Reset|Purge|Change|Create|Grant|Add (user|ACL)|Flush|Remove)/.test(text)), []);
    return [...links.keys()];
  }

  const visited = await crawl("clerk");
  for (const address of ["#/jobs/job/mail", "#/jobs/failures mail", "#/topics/inbox", "#/groups/workers"]) assert.ok(visited.includes(address), address);
  await go(page, "topics/audit/groups");
  await shows(main, /None of the groups that you may see reads this topic/);
  await fitsPhone(page, "hidden-groups");
  await button(page, "Log out").click();
  assert.ok((await crawl("watcher")).includes("#/groups/hidden"));
});
