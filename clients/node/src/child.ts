// SPDX-License-Identifier: Apache-2.0
// A child process of the supervised worker. It loads the application, and runs the jobs that the parent sends.
import { writeSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { Worker as Thread } from "node:worker_threads";
import { type Message, RELEASE, RunningJob, runningJobs } from "./jobs/job.js";
import { STOP_SIGNALS, onSignalToAll, watchPrograms } from "./jobs/programs.js";
import { flushSpans } from "./jobs/trace.js";
import { killFamily } from "./worker/family.js";
import { type ChildOptions, type Order, type Report, clock, readLines } from "./worker/pipe.js";
import { AHEAD_MS } from "./worker/worker.js";
import { SERVICE, type Service, findApp } from "./app.js";

const FAMILY = JSON.stringify(join(__dirname, "worker/family.js"));
// In a thread, because a handler may never return to the event loop.
const WATCH_PARENT = `const { workerData: parent } = require("node:worker_threads");
  setInterval(() => process.ppid === parent || require(${FAMILY}).killFamily(process.pid), 200);`;

const [settings, parent] = process.argv.splice(2);
const { file, concurrency, maxMemory, queues }: ChildOptions = JSON.parse(settings);
const queued: { ticket: number; queue: string; message: Message; startBy: number }[] = [];
const running = new Map<number, RunningJob>();
const tickets = new WeakMap<object, number>();
let unsent = "";
let lanes = 0;
let isFull = false;
let isExiting = false;
let crash: string | undefined;

function report(line: Report): void {
  unsent += `${JSON.stringify(line)}\n`;
}

function flush(): void {
  const bytes = Buffer.from(unsent);
  unsent = "";
  try {
    for (let done = 0; done < bytes.length;) done += writeSync(4, bytes, done);
  } catch {
    killFamily(process.pid); // the parent is gone
  }
}

async function runJobs(service: Service): Promise<void> {
  const workerQueues = queues ?? service.manifest.sources.map(({ name }) => name);
  lanes++;
  for (let next, turn = clock(); (next = queued.shift());) {
    const { ticket, queue, message, startBy } = next;
    report(["start", ticket]);
    flush();
    const begin = clock();
    if (begin > startBy || isFull) {
      report(["late", ticket]);
      continue;
    }
    const job = new RunningJob(message, queue, service.client, (text) => {
      report(["progress", ticket, text]);
      flush();
    });
    job.workerQueues = workerQueues;
    running.set(ticket, job);
    tickets.set(job, ticket);
    const outcome = await service.perform(job);
    const end = clock();
    const memory = maxMemory && !isFull ? process.memoryUsage.rss() : 0;
    running.delete(ticket);
    if (memory > maxMemory) report(["full", memory]);
    isFull ||= memory > maxMemory;
    report(["end", ticket, job.isStopped ? RELEASE : outcome, end - begin]);
    if (end > turn + AHEAD_MS) {
      flush();
      await nextTurn();
      turn = clock();
    }
  }
  flush();
  lanes--;
}

async function load(): Promise<Service> {
  const module = await import(pathToFileURL(file).href);
  const app = findApp(module);
  if (app) return app[SERVICE]();
  crash = [module.default?.app, module.default?.default, ...Object.values(module)].some((value) => value?.[SERVICE])
    ? "found an App of another copy of drmq. Run the application's own command, with npx drmq-tasks-node"
    : 'found no App. Export it as "app"';
  process.exit(1);
}

async function main(): Promise<void> {
  new Thread(WATCH_PARENT, { eval: true, workerData: Number(parent), execArgv: [], env: {} }).unref();
  // systemd signals every process of a unit, but only the parent decides when jobs stop.
  for (const signal of STOP_SIGNALS) process.on(signal, onSignalToAll);
  watchPrograms();
  // If the reader of the output has gone, every job that prints would end the process.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  process.on("uncaughtExceptionMonitor", (error) => {
    if (process.listenerCount("uncaughtException") === 0) crash = `ended with an uncaught exception: ${inspect(error)}`;
  });
  // A promise that a job did not await can end the process during a later job, which is not to blame for it.
  process.on("exit", (status) => {
    report(["exit", crash ?? `exited with status ${status}`, tickets.get(runningJobs.getStore() ?? {}) ?? null]);
    flush();
  });
  const service = await load();
  await service.hooks.start().catch((error: unknown) => {
    crash = `failed in an onProcessStart hook: ${inspect(error)}`;
    process.exit(1);
  });
  const orders = new Socket({ fd: 3, writable: false });
  readLines<Order>(orders, (lines) => {
    for (const order of lines) {
      if ("jobs" in order) {
        for (const [ticket, queue, message, startBy] of order.jobs) queued.push({ ticket, queue, message, startBy });
      } else if ("exit" in order) isExiting = true;
      else if ("stop" in order && clock() > (order.readBy ?? Infinity)) {
        report(["held up", order.stop]);
        flush();
      } else if ("stop" in order) {
        report(["stopping", order.stop]);
        flush();
        running.get(order.stop)?.stop(order.reason);
      } else {
        running.get(order.lost)?.abort("has lost its lease");
        for (const entry of queued) if (entry.ticket === order.lost) entry.startBy = 0;
      }
    }
    while (lanes < concurrency && queued.length > 0) void runJobs(service);
  });
  orders.on("end", () =>
    isExiting
      ? void service.hooks
          .stop(console.error)
          .then(flushSpans)
          .finally(() => process.exit(0))
      : killFamily(process.pid),
  );
  report(["ready", service.manifest]);
  flush();
}

void main();
