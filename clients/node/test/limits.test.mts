// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Queue, SoftTimeout, currentJob } from "drmq";
import { start, until } from "./support.mjs";

async function working(work: (signal: AbortSignal) => Promise<void>, body: () => Promise<void>): Promise<void> {
  const stop = new AbortController();
  const worker = work(stop.signal);
  await body().finally(() => (stop.abort(), worker));
}

test("a soft timeout aborts the signal, and the handler's outcome counts", async () => {
  const [app, signals] = [new App("tasks"), [] as AbortSignal[]];
  const options = {
    softTimeout: "100ms",
    attempts: 2,
    backoff: "1h",
    delays: [[SoftTimeout, 0]],
    keepResult: "1h",
  } as const;
  const quick = app.task("quick", options, () => signals.push(currentJob().signal));
  const slow = app.task("slow", options, (isCaught: boolean) => {
    const { signal, attempt, isLastAttempt } = currentJob();
    return sleep(300_000, 0, { signal }).catch((error: unknown) =>
      isCaught && isLastAttempt ? attempt : Promise.reject(error),
    );
  });
  for (const softTimeout of [0, "30min", "1h"] as const) {
    assert.throws(() => app.task("wrong", { softTimeout }, () => {}), /softTimeout/);
  }
  await working(
    (signal) => app.work({ signal, log() {} }),
    async () => {
      await quick.send();
      await assert.rejects((await slow.send(false)).result({ timeout: "60s" }), /SoftTimeout: The job exceeded/);
      assert.equal(await (await slow.send(true)).result({ timeout: "60s" }), 2);
      assert.equal(signals[0].aborted, false);
    },
  );
});

test("a soft timeout ends a request of fetch or node:http", async (t) => {
  const server = createServer(() => {}).listen(0, "127.0.0.1");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  await once(server, "listening");
  const [app, url] = [new App("requests"), `http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const task = app.task("get", { softTimeout: "100ms", attempts: 1, keepResult: "1h" }, (isFetch: boolean) => {
    const { signal } = currentJob();
    return isFetch ? fetch(url, { signal }) : once(get(url, { signal }), "response");
  });
  await working(
    (signal) => app.work({ signal, log() {} }),
    async () => {
      for (const isFetch of [true, false]) {
        await assert.rejects((await task.send(isFetch)).result({ timeout: "60s" }), /failed: SoftTimeout/);
      }
      await until(async () => (await app.counts()).dead === 2 && (await app.failed()).length === 2);
    },
  );
});

test("a worker that has seen no outage also notices a missing schedule", async (t) => {
  const [app, lines, real] = [new App("yearly", { name: "shop" }), [] as string[], setInterval];
  const task = app.task("report", { cron: "0 3 1 1 *" }, () => {});
  t.mock.method(globalThis, "setInterval", (call: () => void, ms: number) => real(call, Math.min(ms, 100)));
  await working(
    (signal) => app.work({ signal, log: (line) => lines.push(line) }),
    () =>
      until(() =>
        task.unschedule("shop.report").then(() => lines.some((line) => line.includes("shop.report is missing"))),
      ),
  );
});

test("a worker notices a schedule that is removed while it is declared", async (t) => {
  let isRemoved = false;
  // The gateway reads a schedule back after storing it, and responds with 404 if it is gone by then.
  const server = createServer((request, response) => {
    if (request.method === "PUT") return void ((isRemoved = true), response.writeHead(404).end("{}"));
    setTimeout(() => response.end('{"schedules":[],"messages":[]}'), 10);
  }).listen(0, "127.0.0.1");
  t.after(() => (server.close(), server.closeAllConnections()));
  await once(server, "listening");
  const program = `
    const real = setInterval;
    globalThis.setInterval = (call, ms) => real(call, Math.min(ms, 100));
    const app = new (require("drmq").App)("shop", { url: "http://127.0.0.1:${(server.address() as AddressInfo).port}" });
    app.task("report", { cron: "0 3 1 1 *" }, () => {});
    app.work();`;
  await start(t, process.execPath, ["-e", program], { DRMQ_TEST_URL: "" }).says(/shop.report is missing/);
  assert.ok(isRemoved);
});

test("the attempts of a plain job without an id", () =>
  working(
    (signal) =>
      new Queue("plain").work((job) => assert.equal(job.isLastAttempt, true), {
        signal,
        attempts: 3,
        backoff: "1ms",
        log() {},
      }),
    async () => {
      const sent = await new Queue("plain").send(1);
      await until(() =>
        sent.info().then(({ state, attemptsKnown }) => ["done", "gone"].includes(state) && attemptsKnown),
      );
      const { attempts, worker, startedAt, endedAt } = await sent.info();
      assert.ok(attempts === 3 && worker && startedAt && endedAt);
      // Another group sees the same attempts, because they come from the group that decides the job's state.
      const other = await new Queue("plain", { group: "idle" }).job(sent.id).info();
      assert.deepEqual([other.attempts, other.attemptsKnown], [3, true]);
    },
  ));
