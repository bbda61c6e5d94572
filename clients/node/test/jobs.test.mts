// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { type Handler, NoResult, PermanentFailure, Queue, ResultTimeout, type WorkOptions } from "drmq";
import { startNode } from "drmq/testing";

const node = await startNode();
const keep = { keepResult: "1h" };
const wait = { timeout: "30s" };
const tool = (name: string, args: string) =>
  execFileSync(name, ["-b", node.brokers, ...args.split(" ")], { encoding: "utf8" });
const numbers = (length: number) => Array.from({ length }, (_, data) => ({ data, ...keep }));
tool("drmqctl", "groups alter workers --backoff 10ms");

async function working<D, R>(
  queue: Queue<D, R>,
  handler: Handler<D, R>,
  options: WorkOptions,
  body: () => Promise<unknown>,
) {
  const stop = new AbortController();
  await Promise.all([
    queue.work(handler, { ...options, signal: stop.signal, log: () => {} }),
    body().finally(() => stop.abort()),
  ]);
}

await test("many callers get their own results", async () => {
  const queue = node.queue<number, string>("results");
  const jobs = await queue.sendMany(numbers(1100));
  const expected = (n: number) => (n > 1096 ? "ü".repeat(90_000) : String(n));
  const results = Promise.all(jobs.slice(900).map((job) => queue.job(job.id).result(wait)));
  await working(
    queue,
    (job) => expected(job.data),
    { concurrency: 8 },
    () => results,
  );
  assert.ok((await results).every((result, i) => result === expected(900 + i)));
});

await test("the group of the sender decides", async () => {
  const [plain, named, other] = [undefined, "named", "other"].map(
    (group) => new Queue("groups", { url: node.url, group }),
  );
  tool("drmqctl", "topics create groups --partitions 1");
  const [first, second] = [await named.send(1, keep), await plain.send(2, keep)];
  await working(
    other,
    () => "other",
    {},
    async () => assert.equal(await second.result(wait), "other"),
  );
  await assert.rejects(first.result({ timeout: 10 }), ResultTimeout);
  await working(
    named,
    () => "named",
    {},
    async () => assert.equal(await first.result(wait), "named"),
  );
});

await test("the options of a job", async () => {
  const queue = node.queue<string>("options");
  const later = await queue.send("later", { delay: "1h" });
  const low = await queue.send("low", { id: "a", key: "k" });
  const [again] = await queue.sendMany([
    { data: "low", id: "a", key: "k" },
    { data: "high", priority: 3 },
  ]);
  assert.deepEqual([again.id, again.duplicate, low.duplicate], [low.id, true, false]);
  const seen: unknown[] = [];
  await working(
    queue,
    (job) => seen.push(job.data, job.key),
    {},
    () => assert.rejects(low.result(wait), NoResult),
  );
  assert.deepEqual(seen, ["high", null, "low", "k"]);
  await assert.rejects(later.result({ timeout: 10 }), ResultTimeout);
  await assert.rejects(later.result({ signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
  for (const keepResult of ["10", "1 year", "31d", -1, NaN]) {
    await assert.rejects(queue.send("", { keepResult }), RangeError);
  }
  // @ts-expect-error: the types reject it too
  await assert.rejects(queue.send("", { keep_result: "1h" }), /Unknown option/);
  await assert.rejects(
    new Queue("options", { url: node.url, token: "wrong" }).work(() => {}),
    { status: 401 },
  );
});

await test("a lost response stores the job once", async () => {
  let count = 0;
  const proxy = http.createServer((request, response) => {
    request.pipe(
      http.request(node.url + request.url, { method: request.method, headers: request.headers }, (reply) => {
        if (request.url?.includes("dedup_until")) tool("drmqctl", "jobs cancel lossy y"); // it finishes before the repetition
        if (count++ % 2) return reply.pipe(response.writeHead(reply.statusCode ?? 0));
        reply.resume();
        return response.destroy();
      }),
    );
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  const queue = new Queue("lossy", { url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
  await queue.send(0);
  await queue.sendMany([{ data: 1 }, { data: 2, id: "x" }]);
  for (const n of [3, 4]) assert.equal((await queue.send(n, { id: "y", untilFinished: true })).id, `0:${n}`);
  proxy.close();
  proxy.closeAllConnections();
  assert.equal(tool("drmq-recv", "lossy -e"), "0\n1\n2\n3\n4\n");
});

await test("failures", async () => {
  const queue = node.queue<string>("failures");
  const handler: Handler<string, unknown> = ({ data, delivery }) => {
    if (data === "fatal") throw new PermanentFailure(`in delivery ${delivery}`);
    if (data === "always" || (data === "once" && delivery === 1)) {
      throw new TypeError(`in delivery ${delivery}\0\ud800${"ü".repeat(2000)}`);
    }
    return { set: new Set(), large: "x".repeat(300_000) }[data] ?? delivery;
  };
  tool("drmq-send", "failures --partition=0 text");
  await working(queue, handler, { attempts: 3 }, async () => {
    assert.equal(await (await queue.send("once", keep)).result(wait), 2);
    for (const [data, message] of Object.entries({
      fatal: /delivery 1/,
      always: /TypeError: in delivery 3/,
    })) {
      await assert.rejects((await queue.send(data, keep)).result(wait), { name: "JobFailed", message });
    }
    for (const [data, message] of Object.entries({ set: /has succeeded.*not JSON/, large: /has succeeded.*limit/ })) {
      await assert.rejects((await queue.send(data, keep)).result(wait), { name: "NoResult", message });
    }
    await assert.rejects(queue.job("0:0").result(wait), /The job is not JSON/);
  });
});

await test("a slow job keeps its lease and holds back no others", async () => {
  const queue = node.queue<number>("slow");
  const jobs = await queue.sendMany(numbers(50));
  const outsideJob = AsyncLocalStorage.snapshot(); // a job cannot wait for its own queue
  const handler: Handler<number, unknown> = async (job) => {
    if (job.data !== 40) return null;
    const late = await queue.send(-1, { delay: "6s", ...keep });
    await working(
      queue,
      () => "other",
      {},
      () => outsideJob(() => Promise.all([late.result(wait), jobs[41].result(wait)])),
    );
    return [job.delivery, job.signal.aborted];
  };
  await working(queue, handler, { lease: "5s" }, async () => assert.deepEqual(await jobs[40].result(wait), [1, false]));
});

await test("an outage aborts the job's signal but not the worker", async () => {
  const queue = node.queue<number>("outage");
  const events = new EventEmitter();
  const first = await queue.send(1, keep);
  const handler: Handler<number, unknown> = async ({ data, signal }) => {
    if (events.emit("job", signal)) await once(signal, "abort");
    return data;
  };
  await working(queue, handler, { lease: "1s", concurrency: 2 }, async () => {
    const [signal] = await once(events, "job");
    await Promise.all([once(signal, "abort"), node.kill()]);
    const [second] = await Promise.all([queue.send(2, keep), node.start()]);
    assert.deepEqual([await first.result(wait), await second.result(wait)], [1, 2]);
  });
});

await test("SIGTERM finishes running jobs and returns the others", async () => {
  const queue = node.queue<number>("stop");
  const jobs = await queue.sendMany(numbers(100));
  const program = `import { Queue } from "drmq";
    await new Queue("stop").work(async (job) => {
      if (job.data === 40) await new Promise((resolve) => process.once("SIGTERM", resolve).kill(process.pid));
      return "first";
    }, { lease: "1h", attempts: 1 });`;
  execFileSync(process.execPath, ["--input-type=module", "-e", program], {
    env: { DRMQ_URL: node.url },
    timeout: 30_000,
  });
  await working(
    queue,
    () => "second",
    {},
    async () => {
      for (const [i, job] of jobs.entries()) assert.equal(await job.result(wait), i <= 40 ? "first" : "second");
    },
  );
});

await test("schedules are declared", async () => {
  const queue = node.queue("scheduled");
  await queue.schedule("s", 1, { every: "1h" });
  await queue.schedule("s", 1, { every: "1h" });
  await queue.schedule("s", { n: 2 }, { cron: "0 3 29 2 *", zone: "Europe/Berlin" });
  await assert.rejects(node.queue("other").schedule("s", 1, { every: "1h" }), {
    status: 409,
    message: /another topic/,
  });
  await assert.rejects(node.queue("other").unschedule("s"), { status: 409, message: /another topic/ });
  tool("drmqctl", "schedules run s");
  assert.match(tool("drmq-recv", "scheduled -e"), /\{"n":2\}\n$/);
  await queue.unschedule("s");
  await queue.unschedule("s");
  assert.doesNotMatch(tool("drmqctl", "schedules list"), /Berlin/);
});

await test("a schedule without overlap names its job", async () => {
  const queue = node.queue("lonely");
  await queue.schedule("alone", 1, { every: "1h", noOverlap: true });
  await queue.schedule("alone", 2, { every: "1h" });
  assert.match(tool("drmqctl", "schedules list"), /no overlap/);
  tool("drmqctl", "schedules run alone");
  tool("drmq-send", "lonely -H drmq-task=named 3");
  const stop = new AbortController();
  let left = 2;
  await queue.work(() => void (--left === 0 && stop.abort()), { signal: stop.signal });
  for (const name of ["alone", "named"]) {
    assert.match(tool("drmqctl", "jobs history lonely --json"), new RegExp(`"task":"${name}"`));
  }
  assert.doesNotMatch(tool("drmqctl", "metrics"), /task="alone"/);
  await queue.schedule("alone", 2, { every: "1h", noOverlap: false });
  assert.doesNotMatch(tool("drmqctl", "schedules list"), /no overlap/);
});

await test("a missing route is not taken for a missing job", async () => {
  await assert.rejects(
    new Queue("q", { url: `${node.url}/other` }).job("a").info(),
    /0\.10\.0 or later .* Upgrade the gateway.* no route/,
  );
});

await test("the next gateway of a list takes over", async () => {
  const listen = async (server: http.Server) => {
    await once(server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const failing = http.createServer((_, response) => response.writeHead(503).end("{}"));
  const silent = http.createServer().on("clientError", () => {});
  await new Queue("several", {
    url: `http://${await listen(failing)}, https://${await listen(silent)},${node.url}`,
  }).send(1);
  assert.equal(tool("drmq-recv", "several -e"), "1\n");
  for (const server of [failing, silent]) {
    server.close();
    server.closeAllConnections();
  }
});

await node.close();
