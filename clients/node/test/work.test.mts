// SPDX-License-Identifier: Apache-2.0
// Queue.work() with handlers that misbehave, and the limits of a Queue.
import assert from "node:assert/strict";
import { type TestContext, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Handler, Interrupted, PermanentFailure, Queue, Retry, type WorkOptions } from "drmq";
import { crash, keep, lines, node, proxy, range, results, start, tool, until, wait } from "./support.mjs";

const send = <R,>(queue: Queue<number, R>, count: number) =>
  queue.sendMany(range(count).map((data) => ({ data, ...keep })));
const program = (t: TestContext, code: string, env = {}) =>
  start(
    t,
    process.execPath,
    ["-e", `const { Queue } = require("drmq"), { appendFileSync } = require("node:fs"); ${code}`],
    env,
  );

/** Works until the test ends, and returns the log. */
function work<D, R>(t: TestContext, queue: Queue<D, R>, handler: Handler<D, R>, options: WorkOptions = {}): string[] {
  const [stop, log] = [new AbortController(), [] as string[]];
  const done = queue.work(handler, { ...options, signal: stop.signal, log: (line) => log.push(line) });
  t.after(() => (stop.abort(), done));
  return log;
}

await tool("drmqctl", "groups alter workers --backoff 10ms");

describe("a Queue", { concurrency: 4 }, () => {
  it("runs blocking handlers once", async (t) => {
    const jobs = await send(new Queue("blocks"), 8);
    program(
      t,
      `new Queue("blocks").work(({ data, attempt }) => {
      appendFileSync("blocks", data + "\\n");
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, data === 0 ? 5000 : 100);
      return attempt;
    }, { concurrency: 8, lease: "4s" });`,
    );
    assert.deepEqual([await results(jobs), lines("blocks").length], [Array(8).fill(1), 8]);
  });

  it("runs a job alone after its worker has died", async (t) => {
    const [guilty, ...healthy] = await send(new Queue("dies"), 8);
    const code = `new Queue("dies").work(async ({ data }) => {
      await new Promise((resolve) => setTimeout(resolve, data ? 100 : 50));
      if (data === 0) process.kill(process.pid, "SIGKILL");
    }, { concurrency: 8, lease: "3s", attempts: 2 });`;
    for (let i = 0; i < 2; i++) assert.equal(await program(t, code).status, "SIGKILL");
    program(t, code);
    await assert.rejects(guilty.result(wait), { name: "JobFailed" });
    assert.deepEqual(await results(healthy), Array(7).fill(null));
  });

  it("uses a single attempt only for the job that has started", async (t) => {
    const queue = new Queue<number>("single");
    const jobs = await send(queue, 1);
    await program(
      t,
      `new Queue("single").work(() => process.kill(process.pid, "SIGKILL"), { lease: "1s", attempts: 1 });`,
    ).status;
    let isDropped = false;
    const { url } = await proxy(t, (path, _, response) => {
      if (path.endsWith("/receive") && response.includes('"confirm":true')) isDropped = true;
      return response.replace('"messages":[{', '"messages":[],"dropped":[{');
    });
    const other = await queue.send(1, keep);
    const stop = new AbortController();
    const deaf = new Queue("single", { url }).work(() => "deaf", { lease: "1s", attempts: 1, signal: stop.signal });
    await until(() => isDropped);
    stop.abort();
    await deaf;
    work(t, queue, ({ attempt }) => attempt, { attempts: 1 });
    await assert.rejects(jobs[0].result(wait), { name: "JobFailed" });
    assert.equal(await other.result(wait), 1);
  });

  it("runs few of the jobs alone that a dead worker had fetched", async (t) => {
    const queue = new Queue<number>("fetched");
    const jobs = await send(queue, 40);
    let running = 0;
    const seen: number[] = [];
    await crash("fetched", 40);
    work(
      t,
      queue,
      async () => {
        seen.push(++running);
        await until(() => seen.length !== 17); // the first job after those that run alone waits for company
        running--;
      },
      { concurrency: 4 },
    );
    await results(jobs);
    assert.deepEqual(seen.slice(0, 18), [...Array(17).fill(1), 2]);
  });

  it("gives up a handler at its time limit", async (t) => {
    const queue = new Queue<number>("hangs");
    const signals: AbortSignal[] = [];
    const log = work(
      t,
      queue,
      ({ attempt, signal }) => (attempt > 1 ? attempt : new Promise(() => signals.push(signal))),
      { timeout: 100 },
    );
    assert.deepEqual([await results(await send(queue, 1)), signals[0].aborted], [[2], true]);
    assert.match(log.join(), /time limit of 100 ms/);
  });

  it("lets the lease run out if a handler blocks beyond its time limit", async (t) => {
    const queue = new Queue<number>("frozen");
    const jobs = await send(queue, 1);
    await program(
      t,
      `new Queue("frozen").work(() => {
      console.log("begun");
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }, { lease: "1s", timeout: 100 });`,
    ).says(/begun/);
    work(t, queue, () => "other");
    assert.deepEqual(await results(jobs), ["other"]);
  });

  it("logs a job that runs for minutes", async (t) => {
    await send(new Queue("long"), 1);
    await program(
      t,
      `new Queue("long").work(() => new Promise(() => {
      const later = performance.now() + 301_000;
      Object.defineProperty(performance, "now", { value: () => later });
    }));`,
    ).says(/Job 0:0 of queue long has been running for 5 minutes/);
  });

  it("stops in spite of a hung handler, and counts no attempt for that", async (t) => {
    const queue = new Queue<number>("stuck");
    const [jobs, stop] = [await send(queue, 1), new AbortController()];
    await assert.rejects(
      queue.work(() => new Promise(() => stop.abort()), { signal: stop.signal, stopTimeout: 10, lease: "1h" }),
      Interrupted,
    );
    work(t, queue, ({ attempt, delivery }) => [attempt, delivery]);
    assert.deepEqual(await results(jobs), [[1, 2]]);
  });

  it("takes a back-off and delays", async (t) => {
    const queue = new Queue<number>("delays");
    const errors = [new Retry({ after: "5min" }), new RangeError(), new Error()];
    await send(queue, 3);
    const log = work(t, queue, ({ data }) => Promise.reject(errors[data]), {
      backoff: "1h",
      delays: [[RangeError, "2h"]],
    });
    await until(async () => (await queue.job("0:2").status()).state === "retrying");
    assert.deepEqual(
      log.map((line) => /due again in (\d+) s/.exec(line)?.[1]),
      ["300", "7200", "3600"],
    );
  });

  it("logs that the breaker has paused its queue", async (t) => {
    const queue = new Queue<number>("breaker", { group: "tripped" });
    await send(queue, 1100);
    const log = work(t, queue, () => Promise.reject(new PermanentFailure("bug")), { prefetch: 100 });
    await until(() => log.some((line) => /^Queue breaker is paused: .*(breaker|dead letters)/.test(line)));
  });

  it("logs the control characters of an error as escapes", async (t) => {
    const queue = new Queue<number>("escapes");
    await send(queue, 1);
    const log = work(t, queue, () => Promise.reject(new PermanentFailure("a\u001b[2J\r\u009bé")));
    await until(() => log.length > 0);
    assert.ok(log[0]?.includes(String.raw`a\x1b[2J\x0d\x9bé`), log[0]);
  });

  it("chains jobs, reports progress and passes headers", async (t) => {
    const [first, second] = [new Queue<number>("first"), new Queue<string>("second")];
    const seen: unknown[] = [];
    const sent = await first.send(1, { headers: { a: "b" }, ...keep });
    work(t, second, ({ data, headers }) => seen.push(data, headers.c));
    work(
      t,
      first,
      async (job) => {
        assert.throws(() => job.progress({ message: "ü".repeat(600) }), /limit is 1024/);
        assert.throws(() => job.progress({ preview: Buffer.of(1) }), /Buffer in the field "preview".*Base64/);
        job.progress({ done: 1 });
        await until(async () => (await sent.status()).progress);
        job.chain(second, job.headers.a, { headers: { c: "d" } });
      },
      { attempts: 1 },
    );
    await sent.result(wait);
    await until(() => seen.length > 0);
    assert.deepEqual(seen, ["b", "d"]);
  });

  it("counts the bytes of a result as the handler wrote them", async (t) => {
    const queue = new Queue<number, string>("sizes");
    work(t, queue, ({ data }) => '"'.repeat(99_999 + data));
    const [fits, large] = await send(queue, 2);
    assert.equal((await fits.result(wait)).length, 99_999);
    await assert.rejects(large.result(wait), /200002 bytes, and the limit is 200000/);
  });

  it("has several receives in flight to a distant gateway", async (t) => {
    const seen: number[] = [];
    let [inFlight, most] = [0, 0];
    const { url } = await proxy(t, async (path, _, response) => {
      if (!path.endsWith("/receive")) return response;
      most = Math.max(most, ++inFlight);
      await sleep(300);
      inFlight--;
      return response;
    });
    await new Queue<number>("distant").sendMany(range(8000).map((data) => ({ data })));
    const stop = new AbortController();
    const handler = ({ data }: { data: number }) => void (seen.push(data) === 8000 && stop.abort());
    await new Queue<number>("distant", { url }).work(handler, { concurrency: 1000, lease: "1h", signal: stop.signal });
    assert.deepEqual(
      seen.sort((a, b) => a - b),
      range(8000),
    );
    assert.ok(most > 1);
  });

  it("evicts no id with jobs that have none", async () => {
    const queue = new Queue<number>("ids");
    await queue.send(0, { id: "real" });
    await Promise.all(range(1100).map((data) => queue.send(data)));
    await queue.sendMany([{ data: 0, id: "other" }, ...range(1100).map((data) => ({ data }))]);
    assert.ok((await queue.send(0, { id: "real" })).duplicate);
  });

  it("creates a queue that deletes finished jobs, or says how", async (t) => {
    for (const args of [
      "users add app --no-password",
      "acl allow app read,write --topic mail",
      "acl allow app read --topic foreign",
    ]) {
      await tool("drmqctl", args);
    }
    const token = await tool("drmqctl", "tokens create app");
    await new Queue("mail", { token }).send(1);
    assert.match(await tool("drmqctl", "topics describe mail"), /acked/);
    const code = `const task = new (require("drmq").App)("tasks").declare("a", { queue: "foreign" });
      Promise.allSettled([task.send().catch(console.log), new Queue("foreign").send(1).catch(console.log)]);`;
    const sender = program(t, code, { DRMQ_TEST_URL: "", DRMQ_TOKEN: token });
    await sender.status;
    assert.equal(
      sender.log.match(/GatewayError: .* drmqctl topics create foreign --partitions 1 --cleanup acked/g)?.length,
      2,
    );
  });

  it("declares only a group that it knows, and brings a deleted queue back with its policy", async (t) => {
    const policy = async (name: string) => {
      const { cleanup, group } = JSON.parse(await tool("drmqctl", `topics describe ${name} --json`)) as Record<
        string,
        string | null
      >;
      return `${cleanup} ${group}`;
    };
    for (const args of ["users add sender --no-password", "acl allow sender write --topic denied"]) {
      await tool("drmqctl", args);
    }
    const denied = new Queue("denied", { group: "billing", token: await tool("drmqctl", "tokens create sender") });
    const [named, served] = [new Queue("named", { group: "billing" }), new Queue("served")];
    work(t, served, () => {});
    for (const queue of [new Queue("guessed"), new Queue("guessed", { group: "billing" }), denied, named, served]) {
      await queue.send(1);
    }
    assert.deepEqual(await Promise.all(["guessed", "denied", "served"].map(policy)), [
      "acked null",
      "acked null",
      "acked workers",
    ]);
    for (const use of [
      () => named.send(1),
      () => named.send(1, { id: "a" }),
      () => named.schedule("named", 1, { every: "1d" }),
    ]) {
      await tool("drmqctl", "topics delete named --yes");
      await use();
      assert.equal(await policy("named"), "acked billing");
    }
  });

  it("lets the declaration of a sender yield to a group that has joined", async (t) => {
    await new Queue("yielding", { group: "billing" }).send(1);
    const decider = async () =>
      (JSON.parse(await tool("drmqctl", "jobs show yielding 0:0 --json")) as { group: string }).group;
    assert.equal(await decider(), "billing");
    await new Promise((resolve) => work(t, new Queue("yielding", { group: "mailers" }), resolve));
    assert.equal(await decider(), "mailers");
  });

  it("takes a list of gateways", async (t) => {
    const first = await proxy(t);
    const queue = new Queue<number>("list", { url: [first.url, node.url] });
    work(t, queue, ({ data }) => data, { lease: "4s" });
    assert.deepEqual(await results(await send(queue, 1)), [0]);
    first.close();
    assert.deepEqual(await results(await send(queue, 2)), [0, 1]);
  });
});
