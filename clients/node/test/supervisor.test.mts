// SPDX-License-Identifier: Apache-2.0
// drmq-tasks-node with handlers that misbehave.
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { describe, it } from "node:test";
import * as tasks from "./app.mjs";
import {
  COMMAND,
  crash,
  hasEnded,
  lines,
  node,
  proxy,
  range,
  results,
  start,
  supervise,
  until,
  wait,
} from "./support.mjs";

const go = (name: string) => writeFileSync(`${name}.go`, "");
const started = (name: string, count = 1) => until(() => lines(name).length >= count);

describe("the supervised worker", { concurrency: 4 }, () => {
  it("keeps the lease of a task that blocks for longer", async (t) => {
    const job = await tasks.blocking.send(5000);
    supervise(t, "--queues=blocking --lease=4s --processes=2");
    assert.deepEqual([await job.result(wait), lines("blocking").length], [1, 1]);
  });

  it("lets queues of long jobs take turns", async (t) => {
    for (const task of tasks.turns) await task.sendMany(Array(20).fill([]));
    supervise(t, "--queues=turn1,turn2");
    await until(() => new Set(lines("turns")).size === 2);
    assert.ok(lines("turns").length < 10);
  });

  it("takes an attempt only from the job that crashed", async (t) => {
    const jobs = await tasks.neighbour.sendMany(Array(7).fill(["neighbour"]));
    supervise(t, "--queues=crash --processes=2 --concurrency=4");
    await started("neighbour", 7);
    const guilty = await tasks.segfault.send();
    await started("segfault");
    go("neighbour");
    await assert.rejects(guilty.result(wait), { name: "JobFailed", message: /SIGSEGV/ });
    assert.deepEqual(await results(jobs), Array(7).fill(1));
  });

  it("does not isolate the jobs of a dead worker while they have attempts to spare", async (t) => {
    const jobs = await tasks.holds.fetched.sendMany(Array(4).fill(["fetched"]));
    await crash("fetched", 4);
    supervise(t, "--queues=fetched --concurrency=4");
    await started("fetched", 4);
    go("fetched");
    assert.deepEqual(await results(jobs), Array(4).fill(2));
  });

  it("runs the short jobs around a crash once", async (t) => {
    const jobs = await tasks.short.sendMany(range(300).map((n) => [n]));
    supervise(t, "--queues=short");
    await assert.rejects(jobs.splice(150, 1)[0].result(wait), /exited with status 0/);
    await jobs[298].result(wait);
    assert.deepEqual(await results(jobs), Array(299).fill(1));
    assert.deepEqual(
      lines("short")
        .map(Number)
        .sort((a, b) => a - b),
      [...range(300), 150].sort((a, b) => a - b),
    );
  });

  it("fetches no jobs ahead that have a single attempt", async (t) => {
    const jobs = await tasks.single.sendMany(range(101).map((n) => [n === 50]));
    const worker = supervise(t, "--queues=once --lease=1s");
    await started("once");
    await worker.stop("SIGKILL");
    supervise(t, "--queues=once");
    assert.deepEqual(await results(jobs.slice(51)), Array(50).fill(1));
  });

  it("does not blame a job for the unhandled rejection of an earlier one", async (t) => {
    const worker = supervise(t, "--queues=stray");
    await (await tasks.stray.send()).result(wait);
    const job = await tasks.victim.send("victim");
    await worker.says(/nobody awaits this/);
    go("victim");
    assert.equal(await job.result(wait), 1);
  });

  it("kills a task at its time limit, with the processes that it started", async (t) => {
    const [hung, next] = await tasks.hang.sendMany([[true], [false]]);
    const worker = supervise(t, "--queues=limit");
    await assert.rejects(hung.result(wait), /time limit of 1000 ms/);
    await next.result(wait);
    await worker.says(/failed in attempt 2, and is a dead letter.*time limit/);
    await until(() => lines("hang").length > 0 && lines("hang").every(hasEnded));
  });

  it("lets tasks fork and start threads", async (t) => {
    supervise(t, "--queues=forking");
    assert.equal(await (await tasks.forking.send()).result(wait), 42);
  });

  it("stops all queues on one signal, after their running jobs", async (t) => {
    const jobs = [await tasks.holds.stop1.send("stop"), await tasks.holds.stop2.send("stop")];
    const worker = supervise(t, "--queues=stop1,stop2 --processes=2 --stop-timeout=5min");
    await started("stop", 2);
    for (const pid of lines("stop")) process.kill(Number(pid)); // as systemd does
    const status = worker.stop();
    await worker.says(/Stopping/);
    await tasks.holds.stop1.send("stop");
    go("stop");
    assert.deepEqual([await status, await results(jobs), lines("stop").map(hasEnded)], [0, [1, 1], [true, true]]);
  });

  for (const [queue, limit] of [
    ["hung", "100ms"],
    ["twice", "1h"],
  ]) {
    it(`returns a running job with its attempt ${queue === "hung" ? "at the limit for stopping" : "on a second signal"}`, async (t) => {
      const job = await tasks.holds[queue].send(queue);
      const worker = supervise(t, `--queues=${queue} --lease=1h --stop-timeout=${limit}`);
      await started(queue);
      void worker.stop();
      await worker.says(/Stopping/);
      assert.equal(await (queue === "twice" ? worker.stop("SIGINT") : worker.status), 3);
      assert.match(worker.log, /interrupted, and will run again: 0:0/);
      go(queue);
      supervise(t, `--queues=${queue}`);
      assert.equal(await job.result(wait), 1);
    });
  }

  it("leaves no children when it is killed", async (t) => {
    await tasks.holds.orphan.send("orphan");
    const worker = supervise(t, "--queues=orphan");
    await started("orphan");
    await worker.stop("SIGKILL");
    await until(() => hasEnded(lines("orphan")[0]));
  });

  it("replaces a child after a number of jobs", async (t) => {
    const jobs = await tasks.pid.sendMany(Array(60).fill([]));
    supervise(t, "--queues=pid --max-jobs=20");
    const pids = await results(jobs);
    assert.deepEqual(
      [...new Set(pids)].map((pid) => pids.filter((other) => other === pid).length),
      [20, 20, 20],
    );
  });

  it("replaces a child that has grown", async (t) => {
    supervise(t, "--queues=grow --max-memory=200M");
    const pids = [];
    for (const megabytes of [0, 200, 0]) pids.push(await (await tasks.grow.send(megabytes)).result(wait));
    assert.deepEqual([pids[1] === pids[0], pids[2] === pids[0]], [true, false]);
  });

  it("gives no job to a new child that cannot load the application", async (t) => {
    const worker = supervise(t, "--queues=deployed --max-jobs=1", { BROKEN_IF: "broken" });
    await worker.says(/Running/);
    writeFileSync("broken", "");
    const jobs = await tasks.deployed.sendMany([[], []]);
    await worker.says(/Process \d+ ended with an uncaught exception: Error: broken deployment/);
    rmSync("broken");
    assert.equal(new Set(await results(jobs)).size, 2);
    assert.doesNotMatch(worker.log, /failed in attempt/);
  });

  it("finishes a job through the next gateway", async (t) => {
    const first = await proxy(t);
    const job = await tasks.holds.failover.send("failover");
    supervise(t, "--queues=failover", { DRMQ_TEST_URL: "", DRMQ_URL: `${first.url},${node.url}` });
    await started("failover");
    first.close();
    go("failover");
    assert.deepEqual(await results([job, await tasks.holds.failover.send("failover")]), [1, 1]);
  });

  it("fails all jobs that are past their limit, and uses their child's other slots meanwhile", async (t) => {
    const jobs = [await tasks.overdue[0].send(), await tasks.overdue[1].send()];
    supervise(t, "--queues=overdue --concurrency=4");
    await started("asked");
    assert.equal(await (await tasks.latecomer.send()).result(wait), lines("overdue")[0]);
    for (const job of jobs) await assert.rejects(job.result(wait), /exceeded its time limit/);
    assert.equal(lines("overdue").length, 2);
  });

  it("extends a limit once if another job has blocked the event loop", async (t) => {
    const [short, endless] = await tasks.heldUp.sendMany([[8], [10_000]]);
    const blocker = await tasks.holdsUp.send();
    supervise(t, "--queues=held --concurrency=4");
    assert.deepEqual(await results([short, blocker]), [null, null]);
    await assert.rejects(endless.result(wait), /exceeded its time limit/);
  });

  it("explains why it cannot start", async (t) => {
    writeFileSync("empty.cjs", "");
    for (const [args, status, pattern, env] of [
      ["--help", 0, /--max-memory/],
      ["app.mjs --max-memory=lots", 2, /must be a size/],
      ["app.mjs --processes=0", 2, /whole number/],
      ["app.mjs --lease=30", 2, /--lease.*units/],
      ["missing.mjs", 1, /Cannot load .*missing.mjs/],
      ["empty.cjs", 1, /found no App/],
      ["app.mjs --queues=typo", 1, /No task .* "typo"/],
      ["app.mjs --queues=pid", 1, /token/i, { DRMQ_TEST_URL: "", DRMQ_TOKEN: "wrong" }],
    ] as const) {
      const worker = start(t, COMMAND, ["--processes=1", ...args.split(" ")], env);
      assert.equal(await worker.status, status, worker.log);
      assert.match(worker.log, pattern);
    }
  });
});
