// SPDX-License-Identifier: Apache-2.0
// The Node app of library_rows.py. With the argument "send", it carries out a verb for each line of its input.
import { createInterface } from "node:readline";
import { App, Snooze, currentJob } from "drmq";

const { QUEUE } = process.env;
const CASE = JSON.parse(process.env.CASE);
const range = (begin, count) => Array.from({ length: count }, (_, i) => begin + i);
const rows = range(0, 1700).map((id) => ({ id, name: `name ${id}`, price: id * 1.5, tags: ["a", "b"] })); // 100 KB
const rowsJson = JSON.stringify(rows);
const dates = rows.slice(0, 1200).map((row) => ({ ...row, tags: new Date(0) }));
const empty = () => {};

function optionsOf(given = {}, n = 0) {
  const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(given).map(([name, value]) => [camel(name), value === "#" ? `${n}` : value]));
}

function fail(text) {
  if (currentJob().attempt === 1) throw new Error(text);
}

const HANDLERS = {
  empty,
  async: async () => {},
  progress: () => currentJob().progress({ done: 1, total: 2 }),
  chain: (n) => (n === null ? undefined : task.chain(null)),
  fail: () => fail("The order was not found"),
  fail_with_own_text: (n) => fail(`Order ${n} was not found`),
  snooze() {
    if (!currentJob().snoozes) throw new Snooze("1ms");
  },
  parse: () => void JSON.parse(rowsJson),
};
const ARGUMENTS = {
  number: (n) => n,
  rows: () => rows,
  dates: () => dates,
  text: () => "x".repeat(JSON.stringify(rows).length),
};
const FEATURES = {
  unused_one_attempt: () => app.task("unused", { attempts: 1 }, empty),
  on_dead: () => app.onDead(app.task("dead", empty)),
  before_send: () => app.beforeSend(empty),
  before_job: () => app.beforeJob(empty),
  after_job: () => app.afterJob(empty),
  around_job: () => app.aroundJob((job, run) => run()),
  rate: () => app.queue(QUEUE, { rate: "10000000/s" }),
  queue_concurrency: () => app.queue(QUEUE, { concurrency: 100_000 }),
};

export const app = new App(QUEUE, { group: QUEUE });
const task = app.task("task", optionsOf(CASE.task), HANDLERS[CASE.handler ?? "empty"]);
const argument = ARGUMENTS[CASE.argument ?? "number"];
app.onProcessStart(() => console.log("The child is ready"));
FEATURES[CASE.feature]?.();

const taskFor = (n) => (CASE.send ? task.options(optionsOf(CASE.send, n)) : task);
const VERBS = {
  each: (numbers) => Promise.all(numbers.map((n) => taskFor(n).send(argument(n)))),
  wait: async (numbers) => Promise.all((await VERBS.each(numbers)).map((job) => job.result())),
  many: (numbers) => (CASE.feature === "batch" ? task.batch(numbers) : taskFor(0).sendMany(numbers.map((n) => [argument(n)]))),
};

if (process.argv[2] === "send") {
  let end = 0;
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, count] = line.split(" ");
    await VERBS[verb](range(end, Number(count)));
    end += Number(count);
    console.log();
  }
}
