// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Queue, SoftTimeout, currentJob } from "drmq";
import { until } from "./support.mjs";

async function working(work: (signal: AbortSignal) => Promise<void>, body: () => Promise<void>): Promise<void> {
  const stop = new AbortController();
  const worker = work(stop.signal);
  await body().finally(() => (stop.abort(), worker));
}

test("a soft timeout aborts the signal, and the handler's outcome counts", async () => {
  const [app, signals] = [new App(), [] as AbortSignal[]];
  const options = { softTimeout: "100ms", attempts: 2, backoff: "1h", delays: [[SoftTimeout, 0]], keepResult: "1h" } as const;
  const quick = app.task("quick", options, () => signals.push(currentJob().signal));
  const slow = app.task("slow", options, (isCaught: boolean) => {
    const { signal, attempt, isLastAttempt } = currentJob();
    return sleep(300_000, 0, { signal }).catch((error: unknown) => (isCaught && isLastAttempt ? attempt : Promise.reject(error)));
  });
  for (const softTimeout of [0, "30min", "1h"] as const) assert.throws(() => app.task("wrong", { softTimeout }, () => {}), /softTimeout/);
  await working((signal) => app.work({ signal, log() {} }), async () => {
    await quick.send();
    await assert.rejects((await slow.send(false)).result({ timeout: "60s" }), /SoftTimeout: The job exceeded/);
    assert.equal(await (await slow.send(true)).result({ timeout: "60s" }), 2);
    assert.equal(signals[0].aborted, false);
  });
});

test("the attempts of a plain job without an id", () =>
  working((signal) => new Queue("plain").work((job) => assert.equal(job.isLastAttempt, true), { signal, attempts: 3, backoff: "1ms", log() {} }), async () => {
    const sent = await new Queue("plain").send(1);
    await until(() => sent.info().then(({ state, attemptsKnown }) => ["done", "gone"].includes(state) && attemptsKnown));
    const { attempts, worker, startedAt, endedAt } = await sent.info();
    assert.ok(attempts === 3 && worker && startedAt && endedAt);
    const other = await new Queue("plain", { group: "idle" }).job(sent.id).info(); // its history has no such run
    assert.deepEqual([other.attempts, other.attemptsKnown], [0, false]);
  }));
