// SPDX-License-Identifier: Apache-2.0
// Sends a batch of two tasks for each number. Its callback reports the number. It also cancels a job, which must disturb no other.
const { appendFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout } = require("node:timers/promises");
const { App, currentJob } = require(`${process.env.LIBRARY}/index.js`);

const app = (exports.app = new App({ queue: "tasks" }));
const queue = process.env.QUEUE;
const report = (...words) => appendFileSync("report", `${words.join(" ")}\n`);

const part = app.task("part", { queue }, async (name) => {
  report(name, currentJob().attempt);
  return setTimeout(700, name); // the work
});

const done = app.task("done", { queue }, async (summary, number) => {
  const results = [];
  for await (const result of part.sentBatch(summary.batch).results()) results.push(result.value ?? result.error);
  if (results.join() !== `${number}.a,${number}.b`) report("error", number, "has the results", results);
  report(number, currentJob().attempt);
});

const unwanted = app.task("unwanted", { queue }, () => setTimeout(3000, null, { signal: currentJob().signal }).catch(() => {}));
const canCancel = "cancel" in part.sentBatch("0:0"); // the previous release cannot

async function send() {
  for await (const number of createInterface({ input: process.stdin })) {
    const job = canCancel && (await unwanted.send());
    await part.batch([`${number}.a`, `${number}.b`], { then: done.bind(number) });
    if (job) await job.cancel();
  }
}

if (require.main === module) send();
