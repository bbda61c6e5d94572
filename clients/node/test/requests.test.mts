// SPDX-License-Identifier: Apache-2.0
// Waits, failures and starts share requests. A proxy records them.
import assert from "node:assert/strict";
import { type TestContext, describe, it } from "node:test";
import { App, PermanentFailure, Queue, currentJob } from "drmq";
import { keep, node, proxy, range, results, tool, until, wait } from "./support.mjs";

// An App would otherwise bypass the proxies.
delete process.env.DRMQ_TEST_URL;
const direct = { url: node.url };

type Body = { jobs: string[]; leases: string[]; reasons?: string[] };
type Task = { task: string; args: number[] };

/** With `isOld`, the gateway seems to lack the route for many results, and the field "reasons". */
async function recorder(t: TestContext, isOld = false) {
  const requests: [string, string][] = [];
  const tasks = new Map<string, Task>();
  const { url, close } = await proxy(
    t,
    (path, _, response) => {
      for (const { lease, value } of (path.endsWith("/receive") && JSON.parse(response || "{}").messages) || []) {
        tasks.set(lease, JSON.parse(value));
      }
      return response;
    },
    (path, body) => {
      requests.push([path, body]);
      return isOld ? [path.replace(/\/results$/, "/new"), body.replace('"reasons"', '"new"')] : [path, body];
    },
  );
  const bodies = (route: RegExp) =>
    requests.filter(([path]) => route.test(path)).map(([, body]) => JSON.parse(body || "{}") as Body);
  return { url, close, tasks, bodies };
}

/** Runs a worker until `body` has returned. */
async function during<T>(work: (options: object) => Promise<void>, body: () => Promise<T>): Promise<T> {
  const stop = new AbortController();
  const done = work({ signal: stop.signal, log() {} });
  try {
    return await body();
  } finally {
    stop.abort();
    await done;
  }
}

describe("requests", { concurrency: 2 }, () => {
  for (const isOld of [false, true]) {
    it(`lets callers wait together${isOld ? ", or alone at an old gateway" : ""}`, async (t) => {
      const { url, bodies } = await recorder(t, isOld);
      const queue = new Queue<number, number>(`waits-${isOld}`, { url });
      const jobs = await queue.sendMany(range(isOld ? 5 : 300).map((data) => ({ data, ...keep })));
      const [first, ...waits] = jobs.map((job) => job.result(wait));
      const cancelled = assert.rejects(first, { name: "NoResult" });
      await assert.rejects(queue.job("0:1000").result(wait), { status: 404 });
      await assert.rejects(jobs[1].result({ timeout: 50 }), { name: "ResultTimeout" });
      await assert.rejects(jobs[1].result({ signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
      await jobs[0].cancel();
      await cancelled;
      const values = await during(
        (options) => new Queue<number, number>(queue.name, direct).work(({ data }) => -data, options),
        () => Promise.all(waits),
      );
      assert.deepEqual(
        values,
        range(waits.length).map((n) => -n - 1),
      );
      assert.ok(bodies(/\/results$/).length > 0);
      assert.ok(isOld || bodies(/\/results\/\d/).length <= 3, "Only the error and the timeout need their own");
    });

    it(`reports different errors together${isOld ? ", or apart to an old gateway" : ""}`, async (t) => {
      const { url, bodies } = await recorder(t, isOld);
      const app = new App({ queue: `failures-${isOld}`, url });
      const task = app.task("fail", keep, (n: number) => Promise.reject(new PermanentFailure(`Order ${n} is missing`)));
      const jobs = await task.sendMany(range(30).map((n) => [n]));
      await during(
        (options) => app.work({ ...options, concurrency: 30 }),
        () => Promise.all(jobs.map((job, n) => assert.rejects(job.result(wait), RegExp(`Order ${n} is missing`)))),
      );
      assert.ok(bodies(/\/nack$/).some((body) => body.reasons));
    });
  }

  it("gives a caller a request although all are in use", async (t) => {
    const { url, bodies } = await recorder(t);
    const jobs = await new Queue("many", { url }).sendMany(range(20).map((data) => ({ data })));
    const waits = [];
    for (const job of jobs) {
      waits.push(assert.rejects(job.result(wait), { name: "NoResult" }));
      await until(() => bodies(/\/results$/).some((body) => body.jobs.includes(job.id)));
    }
    assert.ok(bodies(/\/results$/).length <= 20, "No request has returned by itself");
    await Promise.all([...waits, ...jobs.map((job) => job.cancel())]);
  });

  it("uses the last attempt of a prefetched job only if it has started", async (t) => {
    const { url, close, tasks, bodies } = await recorder(t);
    const [ran, vanished, go] = [[] as number[], Promise.withResolvers<number>(), Promise.withResolvers<undefined>()];
    const define = (app: App, mayVanish: boolean) => ({
      app,
      spare: app.task("spare", (n: number) => n),
      once: app.task("once", { attempts: 1, ...keep }, async (n: number) => {
        ran.push(n);
        if (mayVanish && [...tasks.values()].some(({ task, args }) => task === "once" && args[0] === n + 1)) {
          close();
          vanished.resolve(n);
          await go.promise;
        }
        return currentJob().attempt;
      }),
    });
    const first = define(new App({ queue: "mixed", url }), true);
    const second = define(new App({ queue: "mixed", ...direct }), false);
    await tool("drmqctl", "topics create mixed --partitions 1");
    const jobs: Awaited<ReturnType<typeof second.once.send>>[] = [];
    for (let n = 0; n < 20; n += 2) {
      await second.spare.sendMany(range(50).map((i) => [i]));
      jobs.push(...(await second.once.sendMany([[n], [n + 1]])));
    }
    const stop = new AbortController();
    const lost = first.app.work({ lease: "3s", signal: stop.signal, log() {} }).catch(() => {});
    t.after(() => (go.resolve(undefined), lost));
    const stuck = await vanished.promise;
    const unstarted = jobs.filter((_, n) => !ran.includes(n));
    stop.abort();
    await during(
      (options) => second.app.work(options),
      async () => {
        assert.deepEqual(new Set(await results(unstarted)), new Set([1]));
        await assert.rejects(jobs[stuck].result(wait), { name: "JobFailed" });
      },
    );
    assert.deepEqual(
      ran.sort((a, b) => a - b),
      range(20),
    );
    const starts = bodies(/\/start$/).map(({ leases }) => leases.map((lease) => tasks.get(lease)?.task));
    assert.ok(starts.every((names) => names.length === 1 || !names.includes("once")));
    assert.ok(starts.some((names) => names.length > 1));
  });

  it("confirms each start alone in the last attempt of the group", async (t) => {
    const { url, bodies } = await recorder(t);
    const app = new App({ queue: "last", group: "last", url });
    await tool("drmqctl", "groups alter last --tries 1");
    const jobs = await app.task("task", keep, (n: number) => n).sendMany(range(20).map((n) => [n]));
    await during(
      (options) => app.work({ ...options, concurrency: 10 }),
      () => results(jobs),
    );
    assert.deepEqual(
      bodies(/\/start$/).map(({ leases }) => leases.length),
      Array(20).fill(1),
    );
  });
});
