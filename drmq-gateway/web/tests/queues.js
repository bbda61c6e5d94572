// SPDX-License-Identifier: Apache-2.0
// The list of queues, the search, Celery's jobs, a large group of failures, and a user with few rights.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { act, button, entry, fitsPhone, go, link, logIn, region, scenario, shell, shows } from "./browser.js";
import { job, post, queue, send, times, work } from "./worker.js";

const ID = "a/b?c=<d> #1+%é";
// Celery 5.6.3 sent this over SQS.
const CELERY_JOB = readFileSync(new URL("celery-job.txt", import.meta.url), "utf8").trim();

await scenario("jobs", async (page) => {
  const main = page.getByRole("main");
  const row = (topic) => page.getByRole("row").filter({ has: link(page, topic) });
  async function search(id) {
    await go(page, "jobs");
    await region(page, "Queues").waitFor();
    await page.getByLabel("Find a job by its id").fill(id);
    await page.keyboard.press("Enter");
  }

  await shows(main, /No queues yet/);
  await shell("drmqctl topics create mail celery secrets bulk --cleanup acked --partitions 1; drmqctl groups alter workers --breaker off");
  await send("mail", times(10, (i) => job("shop.welcome", i)));
  await send("mail", times(5, (i) => ({ ...job("shop.welcome", i), delay_ms: 3_600_000, dedup_id: i ? `shop.welcome:user-${i}` : ID })));
  await send("secrets", [{ ...job("vault.open"), dedup_id: ID }]);
  await work("mail", 2, { reason: "ValueError: no address", reject: true });
  await work("mail", 3, { reason: "OSError: later", delay_ms: 3_600_000 });
  await post(`${queue("mail")}/receive`, { consumer_id: "web-1", lease_ms: 600_000, wait_ms: 30_000 });
  await shell("drmqctl groups alter workers --queue mail --rate 10/s --concurrency 4");
  await page.reload();
  await shows(row("mail"), /workers\s+4\s+1\s+5\s+3\s+2\s+\d+ \w+\s+[\d.]+\/min\s+[1-9]\s+10\/s, 4 at once/);
  await shows(row("secrets"), /no worker yet\s+1\s+0\s+0\s+0\s+0\s.*Pause/s);
  await act(page, row("mail"), "Pause");
  await shows(row("mail"), /paused/);
  assert.match(await shell("drmqctl groups list --json"), /"paused": ?true/);
  await fitsPhone(page, "queues");
  await act(page, row("mail"), "Resume");

  await go(page, "jobs/failures?state=retrying");
  await act(page, main, "Run all 3 now");
  await shows(main, /3 jobs made due/);

  await search("nobody");
  await shows(main, /No job has this id/);
  await search(ID);
  await shows(region(page, "Search results"), /^(?=.*mail).*secrets/s);
  await search("0:12");
  await shows(main, /shop.welcome:user-2\s+delayed/);
  await search("user-1");
  await shows(main, /shop.welcome:user-1\s+delayed/);
  await act(page, main, "Run now");
  await shows(main, /user-1\s+waiting/);
  await act(page, main, "Cancel job");
  await shows(main.locator(".page-header"), /cancelled/);

  await send("celery", [CELERY_JOB, CELERY_JOB, CELERY_JOB.slice(0, 401)].map((value) => ({ value })));
  await shell("drmq-recv celery -g sqs -n 1 --exec 'exit 100' 2>/dev/null || [ $? = 1 ]");
  await go(page, "jobs/list?topic=celery");
  const call = /shop.greet.*args: \(42, '<b>Zoë<\/b>'\)\s+kwargs: \{'lang': 'de'\}/s;
  await shows(entry(page, "0:1"), call);
  await shows(entry(page, "0:2"), /eyJib2R5/);
  await fitsPhone(page, "celery");
  // The dead letter still has the arguments.
  await shell("drmqctl topics purge celery --yes");
  await button(page, "Dead 1").click();
  await shows(entry(page, "0:0"), call);
  await link(page, "0:0").click();
  await shows(region(page, "Arguments"), call);
  await act(page, main, "Retry");
  await go(page, "jobs/list?topic=celery");
  await shows(entry(page, "0:3"), call);

  // The group needs two requests, and loses a job just before the first.
  await send("bulk", times(1000, (i) => job("shop.sync", i)));
  await send("bulk", times(5, (i) => job("shop.sync", i)));
  await work("bulk", 1005, { reason: "OSError: down", reject: true });
  await go(page, "jobs/failures?topic=bulk");
  await button(main, "Retry all 1,005").click();
  await shows(page.getByRole("dialog"), /1,005 jobs of bulk/);
  await post(`${queue("bulk")}/dead-letters/delete`, { jobs: ["0:7"] });
  await button(page.getByRole("dialog"), "Retry all 1,005").click();
  await shows(main, /1,004 of 1,005 jobs queued again. The others were not.*No dead jobs/s);

  await work("secrets", 1);
  await shell(`echo 'the secret of reader' | drmqctl users add reader --password-file -
    drmqctl acl allow reader read --topic mail; drmqctl acl allow reader read --group workers; drmqctl config set auth.anonymous none`);
  await logIn(page, "reader");
  await shows(region(page, "Account"), /reader/);
  await go(page, "jobs/tasks");
  await shows(main, /^(?!.*(vault|secrets)).*shop.welcome/s);
  await search(ID);
  await shows(region(page, "Details"), /shop.welcome\s+Queue\s+mail/);
  assert.equal(await page.getByRole("heading", { level: 1 }).innerText(), ID);
  for (const name of ["Run now", "Cancel job"]) assert.equal(await button(page, name).count(), 0, name);

  await shell("drmqctl config set history.max_size off");
  await go(page, "jobs/tasks");
  await shows(main, /Runs are not being recorded/);
});
