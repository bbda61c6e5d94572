// SPDX-License-Identifier: Apache-2.0
// Handlers that would succeed without doing their work, values that JSON changes, and bulk sends that fail partway.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, GatewayError, Queue } from "drmq";
import { keep, range, tool, until, wait } from "./support.mjs";

// The handlers are given as source text, because the library examines a handler's source.
const IDLE = [
  "(job) => (function* () { throw job; })()",
  "async (job) => (async function* () { throw job; })()",
  "(job, done) => { setTimeout(String, 0, done); }",
  "(job, finish) => { setTimeout(() => finish(), 1e9).unref(); }",
  "async (job, finish) => { setTimeout(() => finish(), 1e9).unref(); }",
  "(job, finish) => { String(finish, 1); setTimeout(() => finish(), 1e9).unref(); }",
  "(job, done) => { setTimeout(() => done(new Error()), 1e9).unref(); }",
  "function (job, cb) { setTimeout(function () { return cb(); }, 1e9).unref(); }",
  "(job, done) => setTimeout(() => done(), 1e9).unref()",
  "(job, done) => { new Promise(() => {}).then(done); }",
  "async (job, done) => { await 1; setTimeout(() => done(), 1e9).unref(); }",
];
const WORKING = [
  "(job, unused) => {}",
  "(job, done) => { /* () => done() */ String('() => done()'); }",
  "(job, done = () => {}) => { [1].forEach(() => done()); }",
  "(job, done) => { [1].forEach(() => done?.()); }",
  "(job, done) => { [1].forEach(() => { if (done) done(); }); }",
  "(job, options) => { String(job, options); }",
  "(job, cb) => Promise.resolve(job, cb)",
  "(job, done) => Promise.resolve().catch((error) => done(error))",
  "async (job, done) => { await Promise.resolve().catch((error) => done(error)); }",
  "async (job, done) => { try { await 1; } catch (error) { done(error); } }",
  "(job, done) => new Promise((done) => setTimeout(() => done()))",
  "(job, onItem) => { [1].forEach((x) => { if (x > 0 && onItem) onItem(x); }); }",
  "(job, cb) => { [1].forEach(() => { if (Boolean(cb)) cb(); }); }",
  "(t, e) => { [String].forEach((e, n) => e(n)); }",
  "async (t, e) => { [1].forEach(() => { function e() {} e(); }); }",
  "(t, e) => { [1].forEach(() => { for (const [e] of [[String]]) e(); }); }",
  "async (t) => { const p = new Promise((t, e) => { setTimeout(() => t(1)); }); await p; }",
];
const compile = (source: string) => (0, eval)(`(${source})`) as (...args: unknown[]) => unknown;

test("a handler that does not finish its work is no success", async (t) => {
  const [app, stop, workers] = [new App("tasks"), new AbortController(), [] as Promise<unknown>[]];
  const options = { signal: stop.signal, log() {} };
  const ending = async (job: { status(): Promise<{ state: string }> }) => {
    await until(async () => ["dead", "done", "gone"].includes((await job.status()).state));
    return (await job.status()).state === "dead" ? "failed" : "succeeded";
  };
  const tasks = [...IDLE, ...WORKING].map((source, i) => app.task(`task${i}`, compile(source)));
  for (const source of ["function* (job) {}", "async function* (job) {}", "(function* (job) {}).bind(null)"]) {
    assert.throws(() => app.task("generator", compile(source)), /generator function/);
    await assert.rejects(new Queue("generator").work(compile(source), options), /generator function/);
  }
  const flag = app.task("flag", compile("(id, done) => { String(id, done); }"));
  t.after(() => (stop.abort(), Promise.all(workers)));
  workers.push(app.work(options));
  assert.equal(await ending(await flag.send(1, true)), "succeeded");
  for (const [i, source] of [...IDLE, ...WORKING].entries()) {
    const [queue, expected, own] = [
      new Queue(`plain${i}`),
      i < IDLE.length ? "failed" : "succeeded",
      new AbortController(),
    ];
    assert.equal(await ending(await tasks[i].send(1)), expected, source);
    const job = await queue.send(1);
    const worker = queue.work(compile(source), { ...options, signal: own.signal });
    const isRejected = await Promise.race([
      worker.then(
        () => false,
        (error) => error instanceof TypeError,
      ),
      until(async () => own.signal.aborted || !["ready", "running", "pending"].includes((await job.status()).state)),
    ]);
    own.abort();
    assert.equal(isRejected ? "failed" : await worker.then(() => ending(job)), expected, source);
  }
});

test("a value arrives as it is, or its send fails", async (t) => {
  const [queue, stop] = [new Queue("values"), new AbortController()];
  const error = Object.assign(new Error("lost"), { code: 1 });
  const lost = [new Set([1]), new Map(), error, Promise.resolve(), /a/, NaN, -Infinity, new Date(NaN)];
  for (const value of [...lost, Buffer.of(1), Float32Array.of(1.5), () => 1, Symbol("s")]) {
    await assert.rejects(queue.send(value), /cannot be written as JSON/);
    await assert.rejects(queue.send([{ tags: value }]), /in the field "tags" cannot be written as JSON/);
  }
  for (const options of [{ delay: NaN }, { priority: NaN }, { key: NaN }, { key: new Set() }]) {
    await assert.rejects(queue.send(1, options as never), RegExp(Object.keys(options)[0]));
  }
  const values = [{}, "{}", " 9007199254740993", 2 ** 53 - 1, 2 ** 53, -1e20, 0.1 + 0.2, 2n ** 53n, -(10n ** 400n)];
  const sent = await queue.send(values, { ...keep, delay: 0 });
  assert.equal(sent.id, "0:0");
  await tool("drmq-send", 'values {"id":9007199254740993}');
  const seen: unknown[] = [];
  const worker = queue.work(({ data }) => (seen.push(data), data), { signal: stop.signal });
  t.after(() => (stop.abort(), worker));
  assert.deepEqual(await sent.result(wait), values);
  await until(() => seen.length === 2);
  assert.deepEqual(seen, [values, { id: 9007199254740993n }]);
});

test("a failed bulk send counts the jobs of all requests", async () => {
  const [queue, jobs] = [new Queue("bulk"), range(1500).map((data) => ({ data }))];
  for (const [wrong, count] of [
    [{ data: "x".repeat(9 << 20) }, 1500],
    [{ data: 0, priority: 9 }, 1000],
    [{ data: 0, priority: 9, id: "a" }, 1000],
  ] as const) {
    const error: unknown = await queue.sendMany([...jobs, wrong, { data: 0 }]).catch((error: unknown) => error);
    assert.ok(error instanceof GatewayError);
    assert.match(
      error.message,
      count === 1000
        ? /^Invalid message 1501: .* 1000 of the 1502 jobs were stored$/
        : /1500 of the 1502 jobs were stored/,
    );
    assert.doesNotMatch(error.message, /Nothing was sent/);
    assert.deepEqual(
      [error.problem.count, (error.problem.results as unknown[]).map(Boolean)],
      [count, range(1502).map((i) => i < count)],
    );
  }
  await assert.rejects(queue.sendMany([...jobs, { data: new Set() }]), TypeError);
  assert.equal((await queue.send(0)).id, "0:3500");
});
