// SPDX-License-Identifier: Apache-2.0
// Runs one case of test_rows.py on BullMQ. shop.py has the same helpers.
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as bullmq from "bullmq";

const { script, body = "" } = JSON.parse(process.env.CASE);
const connection = { path: "s" };
const queue = new bullmq.Queue("mail", { connection });
const events = new bullmq.QueueEvents("mail", { connection, lastEventId: "0-0" });
const [notes, begin] = [[], Date.now()];

const note = (value) => (notes.push(value), appendFileSync("notes", `${JSON.stringify(value)}\n`));
const noted = (count) => until(() => notes.length >= count);
const takes = (seconds, count) => noted(count).then(() => note(Date.now() - begin >= seconds * 1000));
const add = (user, options) => queue.add("welcome", user, options);
const drain = async () => (await queue.add("last", 0)).waitUntilFinished(events);
const work = (options) => new bullmq.Worker("mail", handle, { connection, ...options });

async function until(condition) {
  while (!(await condition())) await sleep(20);
}

function run(code, more) {
  const names = { bullmq, connection, queue, events, notes, note, noted, takes, add, drain, work, until, ...more };
  return new until.constructor(...Object.keys(names), code)(...Object.values(names));
}

async function handle(job, token) {
  if (job.name === "last") return;
  if (job.name === "report") return note(Object.values(await job.getChildrenValues()).sort());
  note(job.data);
  await run(body, { job, token });
  return job.data + 1;
}

await run(script);
process.exit(0);
