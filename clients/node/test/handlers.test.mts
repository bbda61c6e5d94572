// SPDX-License-Identifier: Apache-2.0
// Handlers that would succeed without doing their work, values that JSON changes, and bulk sends that fail partway.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, GatewayError, Queue } from "drmq";
import { node, range, start, until } from "./support.mjs";

// They are text, because the library examines the source of a handler.
const IDLE = [
  "function* (job) {}",
  "async function* (job) {}",
  "(function* (job) {}).bind(null)",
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
  "(job) => (function* () { throw job; })()",
  "(job, onItem) => { [1].forEach((x) => { if (x > 0 && onItem) onItem(x); }); }",
  "(job, cb) => { [1].forEach(() => { if (Boolean(cb)) cb(); }); }",
  "(job, done) => { String(job, done); }",
  "async (t) => { const p = new Promise((t, e) => { setTimeout(() => t(1)); }); await p; }",
  "() => { const rows = (function* () { yield 1; })(); [...rows]; return rows; }",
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

test("a value that does not arrive as it is gets one warning", async (t) => {
  const raw = (queue: string, json: string) =>
    `await fetch("${node.url}/topics/${queue}/produce", { method: "POST", body: JSON.stringify([{ value: ${JSON.stringify(json)} }]) })`;
  const work = (result = "0") =>
    `const stop = new AbortController(); await queue.work(() => (stop.abort(), ${result}), { signal: stop.signal })`;
  const cases: [string, RegExp | undefined][] = [
    ["await queue.send(1, { delay: new Date('soon') - Date.now() })", /delay NaN/g],
    ["await queue.send({ tags: [new Set([1])] })", /A Set or a Map/g],
    [`await queue.send(1, { keepResult: "1h" }); ${work("new Map([[1, 2]])")}`, /A Set or a Map/g],
    [`${raw("values3", '{"id":9007199254740993}')}; ${work()}`, /beyond 2\^53/g],
    [`await queue.send(1); ${work("(function* () {})()")}`, /returned a generator/g],
    [
      "await queue.send(1); const stop = new AbortController(); await queue.work((job, finish) => { stop.abort(); setTimeout(() => finish(), 1e9).unref(); }, { signal: stop.signal })",
      /seems to expect the callback/g,
    ],
    [`await queue.send([{}, "{}", " 9007199254740993", 2 ** 53, 1e20, 0.1 + 0.2], { delay: 0 }); ${work()}`, undefined],
  ];
  for (const [i, [code, warning]] of cases.entries()) {
    const program = start(t, process.execPath, [
      "-e",
      `const queue = new (require("drmq").Queue)("values${i}"); (async () => { for (const _ of [1, 2]) { ${code}; } })()`,
    ]);
    assert.equal(await program.status, 0, program.log);
    assert.equal(program.log.match(warning ?? /Warning/g)?.length, warning && 1, `${code}: ${program.log}`);
  }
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
  await assert.rejects(queue.sendMany([...jobs, { data: 1n }]), TypeError);
  assert.equal((await queue.send(0)).id, "0:3500");
});
