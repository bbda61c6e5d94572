// SPDX-License-Identifier: Apache-2.0
// The names and errors of tasks, and the progress of a batch.
import assert from "node:assert/strict";
import { entry, eventually, fitsPhone, go, link, region, scenario, shell, shows } from "./browser.js";
import { job, post, work } from "./worker.js";

const queue = "consumer-groups/workers/topics/tasks";
const receive = () => eventually(async () => (await post(`${queue}/receive`, { lease_ms: 600_000, wait_ms: 1000 })).messages[0].lease);

// A task, its stored error, and the line that lists show. The first three are as the libraries of 0.6.0 store them.
const REASONS = [
  ["shop.charge", "KeyError: 'card'\n  at charge (/opt/shop/shop.py:12)\n  at _call (/opt/venv/drmq/_app.py:385)", "KeyError: 'card'"],
  ["shop.render", '  File "page", line 1\n    x =\nSyntaxError: invalid syntax\n  at _call (/opt/venv/drmq/_app.py:385)', "SyntaxError: invalid syntax"],
  ["<b>welcome</b>", "Error: no <i>address</i>\n    at RunningJob.run (/app/node_modules/drmq/dist/job.js:9:1) {\n  code: 'E'\n}", "Error: no <i>address</i>"],
  ["shop.sync", "OSError: no stock\n  at sync (/opt/shop/shop.py:30)\nCaused by: TimeoutError\n  at ask (/opt/shop/erp.py:7)", "OSError: no stock"],
  ["shop.own", 'Traceback (most recent call last):\n  File "w.py", line 1\nValueError: own worker', "ValueError: own worker"],
];
const OUTPUTS = [
  ["starting\ncurl: (7) Failed to connect\n", "curl: (7) Failed to connect"],
  ["/app/a.js:1\nthrow e\n^\n\nTypeError: no script\n    at /app/a.js:1:7 {\n  code: 1\n}\n\nNode.js v18.19.0\n", "TypeError: no script"],
];

await scenario("topics", async (page) => {
  const lines = [...REASONS, ...OUTPUTS].map((row) => row.at(-1));

  await shell("drmqctl topics create tasks --partitions 1");
  for (const [task, reason] of REASONS) {
    await post("topics/tasks/produce", job(task, task === "shop.sync" ? "x".repeat(5000) : 42));
    await post(`${queue}/nack`, { lease: await receive(), reject: true, reason });
  }
  for (const [value] of OUTPUTS) await post("topics/tasks/produce", { value });
  await shell("drmq-recv tasks -g workers -e --exec 'cat >&2; exit 100' 2>/dev/null || [ $? = 1 ]");
  await eventually(async () => assert.deepEqual((await shell("drmqctl jobs list workers tasks --state dead | cut -f 7")).split("\n"), lines));

  await go(page, "topics/dlq.workers.tasks");
  const letters = page.getByRole("main");
  await eventually(async () => assert.deepEqual((await letters.locator("summary .error").allInnerTexts()).reverse(), lines));
  assert.deepEqual((await letters.locator("summary strong").allInnerTexts()).reverse(), REASONS.map(([task]) => task));
  await letters.locator("summary").nth(3).click();
  await shows(letters.locator(".message-body"), /at sync.*Caused by: TimeoutError.*Outcome\s+rejected\s+Dead-lettered\s+\d{4}-\d\d-\d\d \d\d:.*tasks, partition 0, offset 3/s);
  assert.doesNotMatch(await letters.innerText(), /drmq-dead/);
  await fitsPhone(page, "task-letters");

  await go(page, "jobs/list?topic=tasks&group=workers&state=dead");
  await eventually(async () => assert.deepEqual(await page.locator(".entry .problem").allInnerTexts(), lines));
  await shows(entry(page, "0:2").locator("header"), /^0:2\s+<b>welcome<\/b>/);
  await shows(entry(page, "0:3").locator("header"), /^0:3\s+shop.sync/);
  await fitsPhone(page, "task-jobs");

  await go(page, "jobs/batches?topic=tasks");
  const batches = region(page, "Batches");
  await shows(batches, /No batches/);
  await post(`${queue}/batches`, { jobs: [1, 2, 3, 4].map((n) => job("shop.resize", n)) }, { "Idempotency-Key": "1" });
  const succeed = async () => post(`${queue}/ack`, { lease: await receive(), results: [{ value: "1", keep_ms: 600_000 }] });
  await succeed();
  await succeed();
  await post(`${queue}/nack`, { lease: await receive(), reject: true });
  await shows(batches, /0:0\s+shop.resize\s+tasks workers\s+running\s+3 of 4\s+2\s+1\s/);
  await fitsPhone(page, "batches");
  await succeed();
  await shows(batches, /0:0\s+shop.resize\s+tasks workers\s+failed\s+4 of 4\s+3\s+1\s/);
  await link(batches, "0:0").click();
  await shows(region(page, "Jobs"), /0:8\s+done\s+1\s+0:9\s+dead/);
  await fitsPhone(page, "batch");
  await link(page, "0:9").click();
  await shows(region(page, "Details"), /Part of\s+Batch 0:0/);

  // A job names the one that sent it, also after its message is gone.
  await post("topics/tasks/produce", { ...job("shop.zip"), headers: { "x-drmq-parent": "tasks/0:8" } });
  await go(page, "jobs/job/tasks/0:11");
  await shows(region(page, "Details"), /Sent by\s+Job 0:8 of tasks/);
  await work("tasks", 1, { origin: "job:tasks/0:8" });
  await shell("drmqctl topics alter tasks --retention 1s");
  await eventually(async () => assert.equal(await shell("drmq-recv tasks --from beginning -e"), ""));
  await page.reload();
  await shows(region(page, "Arguments"), /no longer stored.*deletes messages after 1 s/s);
  await link(page, "Job 0:8 of tasks").click();
  await shows(region(page, "Result"), /1/);
});
