// SPDX-License-Identifier: Apache-2.0
// Unit tests with a capture, expiry, and the text of stored errors.
import assert from "node:assert/strict";
import { it } from "node:test";
import { runInNewContext } from "node:vm";
import { App, type BatchSummary, JobExpired, NoResult, Queue, Snooze, currentJob } from "drmq";
import { startCapture } from "drmq/testing";
import { keep, range, until, wait } from "./support.mjs";

const app = new App("tasks");
const noon = new Date("2100-01-01T12:00Z");
const echo = app.task("echo", { ...keep, queue: "echo" }, (value: unknown) => (value === "map" ? new Map() : value));
const sum = app.task("sum", async (summary: BatchSummary, start: number) => {
  for await (const result of echo.sentBatch(summary.batch).results()) start += result.ok ? Number(result.value) : 100;
  return start;
});
const ship = app.task("ship", async (fails: boolean) => {
  for (const done of [1, 2]) currentJob().progress({ done });
  echo.chain(noon);
  echo.chainBatch([1n], { then: sum.bind(1) });
  if (fails) throw new RangeError("no stock");
});

it("a capture records what a called task sends", async (t) => {
  const capture = startCapture();
  t.after(() => capture.close());
  await ship.call(false);
  await assert.rejects(ship.call(true), RangeError);
  const sent = await echo.options({ startAt: noon, expires: "1s" }).send(3);
  await echo.schedule("nightly", { every: "1d", expires: "1h" }, 4);
  await new Queue("plain").send([5]);
  assert.deepEqual(
    capture.jobs.map(({ how, queue, task, args, data }) => [how, queue, task ? args : data]),
    [
      ["chain", "echo", [noon]],
      ["batch", "echo", [1n]],
      ["then", "tasks", [1]],
      ["send", "echo", [3]],
      ["schedule", "echo", [4]],
      ["send", "plain", [5]],
    ],
  );
  assert.deepEqual(
    [capture.jobs[3].options.deliver_at_ms, capture.jobs[3].options.ttl_ms, capture.jobs[4].options.ttl_ms],
    [+noon, 1000, 3_600_000],
  );
  assert.deepEqual(
    capture.progress.map(({ done }) => done),
    [1, 2, 1, 2],
  );
  assert.equal(await sum.call(capture.batch([2, new Error()]), 1), 103);
  await echo.batch(range(2500));
  assert.deepEqual(capture.jobs.at(-1)?.args, [2499]);
  await new App("tasks", { outbox: { idleCount: 0 } as never })
    .declare("row")
    .options({ connection: {} as never })
    .send(noon);
  assert.deepEqual([capture.jobs.at(-1)?.how, capture.jobs.at(-1)?.args], ["outbox", [noon]]);
  for (const value of [new Set(), "map"]) await assert.rejects(echo.call(value), /cannot be written as JSON/);
  await assert.rejects(echo.options({ startAt: new Date(NaN) }).send(1), /valid Date/);
  await assert.rejects(sent.result(), /runs no jobs/);
});

it("an object that is an id or a key gives its own string, or else its JSON", async (t) => {
  const capture = startCapture();
  t.after(() => capture.close());
  class Hidden {
    readonly #text = "a1";
    toString() {
      return this.#text;
    }
  }
  const queue = new Queue("plain");
  const perTask = new App("tasks").declare("t");
  const plain = [
    7,
    {},
    { a: 1 },
    { toString: 1 },
    ["a,b"],
    Buffer.of(255),
    Object.create(null),
    runInNewContext("({ a: 1 })"),
    { toJSON: () => [1], toString: () => "x" },
  ];
  const own = [
    [new Hidden(), "a1"],
    [{ toJSON: () => "b2", toString: () => "x" }, "b2"],
    [noon, noon.toISOString()],
    [7n, "7"],
    ["{}", "{}"],
  ];
  for (const [id, text] of [...own, ...plain.map((value) => [value, JSON.stringify(value)])]) {
    await queue.send(1, { id, key: id });
    await perTask.options({ id, key: id }).send();
    assert.deepEqual(
      capture.jobs.slice(-2).flatMap(({ options }) => [options.dedup_id, options.key]),
      [text, text, `t:${text}`, text],
    );
  }
  assert.equal(queue.job(new Hidden() as never).id, "id:a1");
  for (const id of [new Set([1]), Promise.resolve(1), new Date(NaN), NaN] as never[]) {
    await assert.rejects(queue.send(1, { id }), /cannot be an id/);
    await assert.rejects(perTask.options({ id }).send(), /cannot be an id/);
  }
});

it("an expired job says so, and its batch ends", async () => {
  const brief = app.declare<[number]>("brief", { queue: "brief", expires: "1ms" });
  const sent = await brief.send(1);
  await assert.rejects(sent.result(wait), JobExpired);
  assert.equal((await sent.status()).state, "expired");
  assert.equal((await (await brief.batch([1, 2])).wait(wait)).failed, 2);
  assert.deepEqual((await (await brief.options({ startAt: noon }).send(1)).info()).dueAt, noon);
});

it("a stored error has its causes and the application's frames", async (t) => {
  const [own, stop] = [new App("tasks"), new AbortController()];
  const broken = own.task("broken", { queue: "broken", attempts: 1 }, function charge(n: number) {
    let cause: Error = new AggregateError(
      [Object.assign(new Error("refused"), { code: "ECONNREFUSED" }), "text"],
      "all failed",
    );
    for (let i = 0; i < n; i++) cause = new Error(`begin ${"ü".repeat(2000)} end`, { cause });
    throw new TypeError("no payment", { cause });
  });
  const model = own.task("model", { ...keep, queue: "broken" }, (order: { count: number }) => order.count);
  const done = own.work({ signal: stop.signal, log: () => {} });
  t.after(() => (stop.abort(), done));
  const errorOf = async (n: number) => {
    const sent = await broken.send(n);
    await assert.rejects(sent.result(wait));
    return (await sent.status()).error ?? "";
  };
  const frame = String.raw`  at \S*charge \S*unit.test.mjs:\d+:\d+\)`;
  const expected = `^TypeError: no payment\n${frame}\nCaused by: AggregateError: all failed\n${frame}\nIncluding: Error: refused .ECONNREFUSED.\n${frame}\nIncluding: 'text'$`;
  assert.match(await errorOf(0), RegExp(expected));
  assert.match(
    await errorOf(20),
    RegExp(`^TypeError: no payment\n${frame}\nCaused by: Error: begin ü+ ... ü+ end\n.*Including: 'text'$`, "s"),
  );
  const fromPython = { task: model.name, args: [{ $type: "drmq.model", name: "Order", value: { count: 2 } }] };
  assert.equal(await (await new Queue("broken").send(fromPython, keep)).result(wait), 2);
});

it("an id can be a number, and a position names only a job of the same task", async (t) => {
  const [own, stop] = [new App("tasks"), new AbortController()];
  const same = own.task("same", { ...keep, queue: "numbers" }, (n: number) => n);
  const chain = own.task("chain", { queue: "numbers" }, () => same.options({ id: 5 as never }).chain(5));
  const done = own.work({ signal: stop.signal });
  t.after(() => (stop.abort(), done));
  for (const id of [0, 77]) {
    const sent = await same.options({ id: id as never }).send(id);
    assert.deepEqual([await same.job(id).result(wait), await same.job(sent.id).result(wait)], [id, id]);
  }
  const [waiting, ended] = [await same.options({ delay: "1h" }).send(1), await same.send(2)];
  await until(async () => (await ended.info()).endedAt);
  for (const other of [waiting, ended].map(({ id }) => chain.job(id))) {
    for (const call of [() => other.result(wait), other.cancel, other.status, other.info]) {
      await assert.rejects(call(), /belongs to task same, not to chain/);
    }
  }
  assert.equal((await waiting.status()).state, "delayed");
  await same.options({ id: waiting.id }).send(3);
  await assert.rejects(same.job(waiting.id).cancel(), /is a position .* but also the id/);
  assert.equal(await same.job(`id:same:${waiting.id}`).result(wait), 3);
  await chain.send();
  await until(() =>
    same
      .job(5)
      .info()
      .catch(() => false),
  );
  const batch = () => same.options({ id: "заказ" }).batch([1]);
  assert.equal((await batch()).id, (await batch()).id);
});

it("a result that cannot be stored fails no job", async (t) => {
  const [own, stop] = [new App("tasks"), new AbortController()];
  const task = own.task("task", { queue: "unstored" }, (n: number) => [new Map(), "x".repeat(300_000), 2][n]);
  let isChained = false;
  const next = own.task("next", { queue: "unstored" }, () => (isChained = true));
  const large = own.task("large", { ...keep, queue: "unstored" }, () => (next.chain(), "x".repeat(300_000)));
  const done = own.work({ signal: stop.signal, log: () => {} });
  t.after(() => (stop.abort(), done));
  await assert.rejects((await task.send(0)).result(wait), NoResult);
  const [batch, outcomes] = [await task.batch(range(3)), [] as unknown[]];
  assert.equal((await batch.wait(wait)).state, "succeeded");
  for await (const result of batch.results()) {
    outcomes.push(result.ok ? result.value : await task.job(result.job).result(wait).catch(String));
  }
  assert.match(outcomes.join("\n"), /^NoResult: .* has succeeded, .* not JSON.*\nNoResult: .* the limit is 200000\n2$/);
  assert.equal((await (await task.options(keep).batch(range(3))).wait(wait)).failed, 0);
  await assert.rejects((await large.send()).result(wait), { name: "NoResult", message: /has succeeded.*300002 bytes/ });
  await until(() => isChained);
});

it("a capture passes a snooze on, and wrong limits and replacements fail at once", async (t) => {
  const capture = startCapture();
  t.after(() => capture.close());
  const task = new App("tasks").task("polls", () => currentJob().snoozes || Promise.reject(new Snooze("5min")));
  await assert.rejects(task.call(), { name: "Snooze", after: 300_000 });
  capture.snoozes = 2;
  assert.equal(await task.call(), 2);
  for (const after of ["5", -1, "31d", undefined]) assert.throws(() => new Snooze(after as never), /Snooze/);
  for (const limits of [{ rate: 10 }, { rate: "0/s" }, { concurrency: 1.5 }, { concurency: 1 }]) {
    assert.throws(() => app.queue("echo", limits as never), /must|Unknown/);
  }
  for (const options of [{ replace: true }, { id: "a", maxWait: 1 }, { id: "a", replace: true, untilFinished: true }]) {
    await assert.rejects(task.options(options).send(), /needs/);
  }
});

it("one call can mix replacing jobs with others", async () => {
  const sent = await new Queue("mixed").sendMany([
    { data: 0, id: "a" },
    { data: 1, id: "a", replace: true },
    { data: 2 },
  ]);
  assert.deepEqual(await Promise.all(sent.map(async (job) => (await job.info()).job)), ["0:1", "0:1", "0:2"]);
});

it("a result is found after the cluster has forgotten the replaced position", async (t) => {
  const [queue, stop, options] = [new Queue("forgotten"), new AbortController(), { ...keep, id: "a", replace: true }];
  const first = await queue.send(0, { ...options, delay: "1h" });
  const worker = queue.work((job) => job.data, { signal: stop.signal });
  t.after(() => (stop.abort(), worker));
  await until(
    async () =>
      (await queue.sendMany(range(200).map((data) => ({ ...options, data, delay: "1h" })))) &&
      (await first.status()).state !== "delayed",
  );
  await queue.send("last", options);
  assert.equal(await first.result(wait), "last");
});
