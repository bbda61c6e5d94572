// SPDX-License-Identifier: Apache-2.0
// The values, retries, chains, batches, progress and hooks of tasks. A line after @ts-expect-error must not compile.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { type TestContext, describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { App, type BatchSummary, GatewayError, JobNotFound, PermanentFailure, Queue, currentJob } from "drmq";
import * as tasks from "./app.mjs";
import { keep, lines, proxy, range, results, start, supervise, tool, until, wait } from "./support.mjs";

/** Runs an App in this process until the test ends, and returns its log. */
function work(t: TestContext, app: App): string[] {
  const [stop, log] = [new AbortController(), [] as string[]];
  const done = app.work({ signal: stop.signal, log: (line) => log.push(line) });
  t.after(() => (stop.abort(), done));
  return log;
}

describe("tasks", { concurrency: 4 }, () => {
  it("are found by their ids, and never return the result of another", async (t) => {
    const warnings: string[] = [];
    process.on("warning", ({ message }) => warnings.push(message));
    for (const idsPerTask of [false, undefined]) {
      const app = new App("tasks", { idsPerTask });
      const [charge, ship] = ["charge", "ship"].map((name) =>
        app.task(name, { queue: `ids-${idsPerTask}`, keepResult: "1h" }, () => name),
      );
      work(t, app);
      assert.equal(await (await charge.options({ id: "order-42" }).send()).result(wait), "charge");
      for (const job of [await ship.options({ id: "order-42" }).send(), ship.job("order-42")]) {
        if (idsPerTask ?? true) assert.equal(await job.result(wait), "ship");
        else await assert.rejects(job.result(wait), /belongs to task charge/);
      }
      const { state, attempts, task, worker, endedAt } = await charge.job("order-42").info();
      assert.deepEqual([state, attempts, task, !!worker, !!endedAt], ["done", 1, "charge", true, true]);
      await assert.rejects(charge.job("order-43").status(), JobNotFound);
      assert.equal((await charge.options({ id: "order-42", untilFinished: true }).send()).duplicate, false);
    }
    assert.equal(warnings.filter((text) => text.includes("idsPerTask")).length, 1);

    for (const name of ["charge", "mail", "mail"]) {
      await new App("replaced-task", { idsPerTask: false }).declare(name).options({ id: "42", replace: true }).send();
    }
    assert.equal(warnings.filter((text) => text.includes("has replaced another task's job")).length, 1);
  });

  it("find a job that was stored with a bare id, unless another task has it", async (t) => {
    await new App("bare", { idsPerTask: false }).declare("charge", keep).options({ id: "7" }).send("old");
    const app = new App("bare");
    const [charge, ship] = ["charge", "ship"].map((name) =>
      app.task(name, keep, (text: string) => `${text} ${currentJob().ownId}`),
    );
    work(t, app);
    assert.equal(await charge.job(7).result(wait), "old 7");
    await assert.rejects(ship.job(7).cancel(), JobNotFound);
    await charge.options({ id: "7" }).send("new");
    assert.equal(await charge.job(7).result(wait), "new 7");
  });

  it("can be sent again after their cancellation", async () => {
    const task = new App("again").declare("remind").options({ id: "7", delay: "1h" });
    assert.equal(await (await task.send()).cancel(), true);
    assert.deepEqual([(await task.send()).duplicate, (await task.send()).duplicate], [false, true]);
  });

  it("wait for a result only as long as they are asked to", async (t) => {
    const server = createServer((socket) => socket.destroy());
    t.after(() => server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const queue = new Queue("away", {
      url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      timeout: "1h",
    });
    for (const id of ["0:0", "invoice-4711"]) {
      await assert.rejects(queue.job(id).result({ timeout: "100ms" }), GatewayError);
    }
  });

  it("keep the types of their arguments and results", async (t) => {
    const empty = await tasks.find.send([]);
    assert.equal(await tool("drmq-recv", "types -e"), '{"task":"find","args":[[]]}\n');
    supervise(t, "--queues=types");
    const price = new tasks.Money("0.10");
    const result: { at: Date; price?: tasks.Money } = await (
      await tasks.later.send(new Date(0), undefined, price)
    ).result(wait);
    assert.deepEqual(result, { at: new Date(864e5), price });
    const found: string | null = await empty.result(wait);
    assert.equal(found, null);
    for (const value of [
      2n ** 70n,
      Buffer.from([0, 255]),
      { $type: "datetime", value: [new Date(1)] },
      JSON.parse('{"__proto__":1}'),
      '"'.repeat(99_000),
    ]) {
      assert.deepEqual(await (await tasks.echo.send(value)).result(wait), value);
    }
    for (const value of [new Map(), NaN, () => {}]) await assert.rejects(tasks.echo.send(value), TypeError);
    void (async () => {
      // @ts-expect-error: a wrong argument
      await tasks.later.send("today");
      // @ts-expect-error: a missing argument
      tasks.leaf.chain();
      // @ts-expect-error: the result is a number
      (await tasks.square.job("0:0").result()).trim();
      // @ts-expect-error: wrong items
      await tasks.square.batch(["1"]);
      // @ts-expect-error: the callback needs a further argument
      await tasks.square.batch([1], { then: tasks.sum });
      // @ts-expect-error: the callback does not take a summary
      await tasks.square.batch([1], { then: tasks.leaf });
    });
  });

  it("reject wrong definitions at once", () => {
    const app = new App("tasks");
    app.task("a", () => {});
    assert.throws(() => app.task("a", () => {}), /already has a task/);
    assert.throws(() => app.task("b", { attempts: 0 }, () => {}), RangeError);
    assert.throws(() => app.task("b", { backoff: ["1h", "1s"] }, () => {}), RangeError);
    // @ts-expect-error: a misspelled option
    assert.throws(() => app.task("b", { retries: 1 }, () => {}), /Unknown option "retries"/);
    assert.throws(() => tasks.leaf.chain(""), /only in a task/);
  });

  it("choose the delay by the error, and see their attempt", async (t) => {
    const worker = supervise(t, "--queues=retry");
    const [retried, fatal, range] = await tasks.fail.sendMany([["retry"], ["fatal"], ["range"], ["other"]]);
    assert.equal(await retried.result(wait), 3);
    await assert.rejects(fatal.result(wait), /never/);
    await worker.says(/due again in 7200 s: RangeError: busy/);
    await worker.says(/due again in 10800 s: Error: down/);
    await until(async () => (await range.status()).state === "retrying");
    assert.equal((await range.status()).attempt, 2);
    assert.match((await range.status()).error ?? "", /busy/);

    const plain = new Queue("retry");
    await assert.rejects((await plain.send([1], keep)).result(wait), /not of the form/);
    const newer = await plain.send({ task: "newer" });
    await worker.says(/left to another worker, and is due again in 1 s: This worker has no task "newer"/);
    await until(async () => /has no task/.test((await newer.status()).error ?? ""));
    assert.equal((await newer.status()).attempt, 1);
  });

  it("are retried for about a day", async (t) => {
    // The job at offset n is made to look as if it were in attempt n + 1.
    const delays = new Map<string, number | undefined>();
    const { url } = await proxy(t, (path, request, response) => {
      const { leases, delay_ms, reject, max_attempts } = JSON.parse(request || "{}");
      if (path.endsWith("/nack")) for (const lease of leases) delays.set(lease, reject ? undefined : delay_ms);
      if (!path.endsWith("/receive") || max_attempts !== 35) return response;
      const messages = JSON.parse(response).messages.filter((message: { attempt: number }) => message.attempt === 1);
      return JSON.stringify({
        messages: messages.map((message: { offset: number }) => ({ ...message, attempt: message.offset + 1 })),
      });
    });
    const jobs = await tasks.outage.sendMany(Array(35).fill([]));
    supervise(t, "--queues=outage", { DRMQ_TEST_URL: url });
    await assert.rejects(jobs[34].result(wait), /down/);
    await until(() => delays.size === 35);
    const hours = [...delays.values()].flatMap((ms) => (ms === undefined ? [] : [ms / 3_600_000]));
    const total = hours.reduce((a, b) => a + b);
    assert.ok(hours.length === 34 && total > 21 && total < 27, `${hours}`);
  });

  it("fail instead of waiting for a queue of their own worker", async (t) => {
    supervise(t, "--queues=waits");
    const [stop, plain] = [new AbortController(), new Queue("plain-waits")];
    const workers = [
      tasks.app.work({ queues: ["remote"], signal: stop.signal }),
      plain.work(async () => (await plain.send(2, { delay: "1h" })).result(), { signal: stop.signal, log() {} }),
    ];
    t.after(() => (stop.abort(), Promise.all(workers)));
    for (const job of [...(await tasks.invoice.sendMany([["result"], ["batch"]])), await plain.send(1)]) {
      await assert.rejects(job.result(wait), {
        name: "JobFailed",
        message: /cannot wait for (job|batch) .*chainBatch/,
      });
    }
    const ended = await tasks.price.send();
    await ended.result(wait);
    const allowed = await tasks.invoice.sendMany([["remote"], [ended.id], ["now"]]);
    assert.deepEqual(await results(allowed), [6, 5, "ResultTimeout"]);
  });

  it("chain jobs only with their acknowledgement", async (t) => {
    supervise(t, "--queues=parents,leaves");
    await (await tasks.parent.send()).result(wait);
    await until(() => lines("leaves").length > 0);
    await (await tasks.leaf.options(keep).send("last")).result(wait);
    assert.deepEqual(lines("leaves"), ["attempt 3", "last"]);
  });

  it("fail alone if their chained job cannot be stored", async (t) => {
    const app = new App("tasks");
    const [good, bad] = ["stored", "not a name"].map((queue) => app.declare("next", { queue }));
    const first = app.task("first", { queue: "unstored", attempts: 1, ...keep }, (n: number) =>
      (n === 25 ? bad : good).chain(n),
    );
    const jobs = await first.sendMany(range(30).map((n) => [n]));
    work(t, app);
    await assert.rejects(jobs.splice(25, 1)[0].result(wait), /Cannot store the result or the further jobs/);
    await results(jobs);
    await until(async () => (await tool("drmq-recv", "stored -e").catch(() => "")).split("\n").length === 30);
  });

  it("run one callback of a batch, once", async (t) => {
    const count = 1100;
    const callbacks = (file: string) => ({ then: tasks.sum.bind(file), onFailure: tasks.sum.bind(`${file}-failed`) });
    const send = () => tasks.square.options({ id: "once" }).batch(Array(count).fill(3), callbacks("large"));
    const large = await send();
    assert.equal((await send()).id, large.id);
    await assert.rejects(large.wait({ timeout: 10 }), { name: "ResultTimeout" });
    const mixed = await tasks.square.batch([2, -1, 3], callbacks("mixed"));
    await tasks.square.batch([], callbacks("empty"));
    await tasks.fanOut.send(count);
    await assert.rejects(tasks.square.batch([1, NaN], callbacks("unsent")), TypeError);
    supervise(t, "--queues=squares,sums --processes=2");

    const { state, total, pending }: BatchSummary = await large.wait(wait);
    assert.deepEqual([state, total, pending], ["succeeded", count, 0]);
    await until(() => ["large", "mixed-failed", "empty", "fan"].every((file) => lines(file).length > 0));
    const outcomes = [];
    for await (const result of mixed.results()) outcomes.push(result.ok ? result.value : /negative/.test(result.error));
    assert.deepEqual(outcomes, [4, true, 9]);
    assert.deepEqual(["large", "large-failed", "mixed", "mixed-failed", "empty", "fan", "unsent"].map(lines), [
      [`succeeded ${count} 0 ${9 * count}`],
      [],
      [],
      ["failed 2 1 13"],
      ["succeeded 0 0 0"],
      [`succeeded ${count} 0 ${4 * count}`],
      [],
    ]);
  });

  it("show their state and progress to the sender", async (t) => {
    const delayed = await tasks.slow.options({ delay: "1h" }).send();
    const job = tasks.slow.job((await tasks.slow.send()).id);
    supervise(t, "--queues=progress");
    const running = { state: "running", attempt: 1, progress: { done: 3, total: 10 }, error: undefined };
    await until(async () => isDeepStrictEqual(await job.status(), running));
    assert.equal((await delayed.status()).state, "delayed");
    writeFileSync("progress.go", "");
    await job.result(wait);
    assert.equal((await job.status()).state, "done");
  });

  it("run on a schedule", async (t) => {
    const app = new App("tasks");
    const seen: Date[] = [];
    const task = app.task("tick", { queue: "ticks" }, (since: Date) => seen.push(since));
    await task.schedule("tick", { cron: "0 3 29 2 *" }, new Date(5));
    await tool("drmqctl", "schedules run tick");
    work(t, app);
    await until(() => seen.length > 0);
    await task.unschedule("tick");
    assert.deepEqual(seen, [new Date(5)]);
    assert.doesNotMatch(await tool("drmqctl", "schedules list"), /ticks/);
  });

  it("succeed on a schedule although their result is not JSON", async (t) => {
    const app = new App("tasks");
    const task = app.task("map", { ...keep, queue: "maps" }, () => new Map());
    await task.schedule("map", { every: "100d" });
    await tool("drmqctl", "schedules run map");
    work(t, app);
    await assert.rejects(task.job("0:0").result(wait), /has succeeded.*not JSON/);
  });

  it("carry headers, and run between hooks", async (t) => {
    const app = new App("tasks");
    const seen: string[] = [];
    app.beforeSend((headers, task) => (headers.tenant = `${task}-1`));
    app.beforeJob(({ task, headers }) => {
      seen.push(`before ${task} ${headers.tenant}`);
      if (headers.user === "nobody") throw new PermanentFailure("locked out");
    });
    app.afterJob((_, error) => seen.push(`after ${error}`));
    app.afterJob(() => Promise.reject(new Error("a broken hook")));
    const task = app.task("who", { queue: "hooks", ...keep }, () => currentJob().headers.user);
    const log = work(t, app);
    assert.equal(await (await task.options({ headers: { user: "zoë" } }).send()).result(wait), "zoë");
    await assert.rejects((await task.options({ headers: { user: "nobody" } }).send()).result(wait), /locked out/);
    assert.deepEqual(seen, [
      "before who who-1",
      "after undefined",
      "before who who-1",
      "after PermanentFailure: locked out",
    ]);
    assert.match(log.join(), /has succeeded\nA hook failed after it: Error: a broken hook/);
    await assert.rejects(task.options({ headers: { "Drmq-Batch": "0:0" } }).send(), /reserved/);
  });

  it("can be cancelled singly and as a batch", async (t) => {
    const [app, started, failed] = [new App("tasks"), [] as number[], [] as number[]];
    const task = app.task("work", { queue: "cancel", attempts: 1, ...keep }, async (n: number) => {
      started.push(n);
      if (n !== 1) return;
      task.chain(-1);
      await once(currentJob().signal, "abort");
    });
    const alert = app.task("alert", { queue: "cancel" }, (summary: BatchSummary) => failed.push(summary.failed));
    const waiting = await task.options({ id: "a" }).send(-2);
    await assert.rejects(alert.job(waiting.id).cancel(), /belongs to task work/);
    await assert.rejects(task.job("b").cancel(), JobNotFound);
    assert.equal(await task.job("a").cancel(), true);
    await assert.rejects(waiting.result(wait), { name: "NoResult", message: /it was cancelled/ });
    const batch = await task.batch(range(1100), { onFailure: alert });
    const stop = new AbortController();
    const worker = app.work({ signal: stop.signal, prefetch: 0, log: () => {} });
    t.after(() => (stop.abort(), worker));
    await until(async () => started.includes(1) && (await batch.status()).pending === 1099);
    assert.equal(await batch.cancel(), 1099);
    await until(() => failed.length > 0);
    const done = await task.send(2);
    await done.result(wait);
    assert.deepEqual([await done.cancel(), started, failed], [false, [0, 1, 2], [1099]]);
  });

  it("form one trace from the sender through the worker to a chained job", async (t) => {
    assert.equal(await start(t, process.execPath, ["traced.cjs"]).status, 0);
    const worker = start(t, "node_modules/.bin/drmq-tasks-node", ["traced.cjs", "--processes=1"]);
    await worker.says(/second failed/);
    assert.equal(await worker.stop(), 0); // which exports the remaining spans
    const spans = lines("spans").map((line) => JSON.parse(line));
    assert.equal(new Set(spans.map((span) => span.trace)).size, 1);
    assert.deepEqual(
      spans
        .map(
          (span) => `${spans.find(({ id }) => id === span.parent)?.name} > ${span.name}, ${span.kind}, ${span.status}`,
        )
        .sort(),
      [
        "process first > process second, CONSUMER, ERROR",
        "process first > query, INTERNAL, UNSET",
        "request > send first, PRODUCER, UNSET",
        "send first > process first, CONSUMER, UNSET", // it was snoozed
        "send first > process first, CONSUMER, UNSET",
        "undefined > request, INTERNAL, UNSET",
      ],
    );
  });
});
