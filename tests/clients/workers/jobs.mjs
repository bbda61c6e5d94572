// SPDX-License-Identifier: Apache-2.0
// Handlers that run the shell script in a job's header. jobs.py has the same ones. As a program, it is a plain worker.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Queue, Snooze, currentJob } from "drmq";

export const app = new App("tasks");
const { QUEUE: queue, ATTEMPTS, LEASE: lease, LIMIT: timeout, STOP: stopTimeout } = process.env;
const limits = { attempts: Number(ATTEMPTS), backoff: "1ms" };
const queueLimits = JSON.parse(process.env.QUEUE_LIMITS ?? "{}");
app.queue(queue, queueLimits);
let number = 0;
const command = (job) => ["sh", ["-c", job.headers.script], { stdio: "inherit" }];
const run = async (job, signal) => assert.equal((await once(spawn(...command(job)), "exit", { signal }))[0], 0);

const handlers = {
  stubborn: (job) => run(job),
  // Stops on request, but leaves its program running.
  polite: (job) => run(job, job.signal).finally(() => job.signal.aborted && writeFileSync("noticed", "")),
  blocking: (job) => assert.equal(spawnSync(...command(job)).status, 0),
  printing: () => new Promise((done) => process.stdout.write("x".repeat(100_000), () => setImmediate(done))),
  // Has no program.
  async failing() {
    appendFileSync("pids", `${process.pid}\n`);
    while (!existsSync("go")) await sleep(50);
    throw new Error("its own error");
  },
  snoozing(job) {
    if (job.snoozes === 2) return;
    job.chain(new Queue(queue), "must not be sent");
    throw new Snooze(job.snoozes ? "1h" : 0);
  },
  chaining: (job) => ("drmq-batch" in job.headers ? job.chain(new Queue(queue), { task: job.task }) : assert.deepEqual(job.headers, {})),
  forwarding: (job) => sleep(1).then(() => void job.chain(new Queue(`${queue}-next`), number++, { key: "k" })),
  // A worker fetches many of these ahead.
  quick() {},
  async forking() {
    const child = spawn(process.execPath, ["-e", "setTimeout(() => {}, 300_000)"]);
    child.kill();
    assert.equal((await once(child, "exit"))[1], "SIGTERM");
  },
};

for (const [name, handler] of Object.entries(handlers)) {
  app.task(name, { queue, ...limits }, () => handler(currentJob()));
  app.task(`limited-${name}`, { queue, timeout: "2s", ...limits }, () => handler(currentJob()));
}
app.task("soft", { queue, softTimeout: "2s", ...limits }, () => handlers.polite(currentJob()));

const work = (name) => name && new Queue(name, queueLimits).work((job) => handlers[job.data.task.replace("limited-", "")](job), { lease, timeout, stopTimeout, ...limits });
if (process.argv[1].endsWith("jobs.mjs")) await Promise.all([queue, process.env.SECOND].map(work));
