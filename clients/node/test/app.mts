// SPDX-License-Identifier: Apache-2.0
// The application that the tests give to drmq-tasks-node. Each test has queues of its own.
import { fork, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { App, type BatchSummary, PermanentFailure, Retry, currentJob } from "drmq";

if (existsSync(process.env.BROKEN_IF ?? "")) throw new Error("broken deployment");

export const app = new App("tasks");
const on = (queue: string, options = {}) => ({ queue, keepResult: "1h", ...options });
const note = (file: string, line: unknown = process.pid) => appendFileSync(file, `${line}\n`);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** Notes its start in the file `name`, and waits for the file `name`.go. */
async function hold(name: string): Promise<number> {
  note(name);
  while (!existsSync(`${name}.go`)) await sleep(20);
  return currentJob().attempt;
}

export class Money {
  constructor(readonly amount: string) {}
}
app.registerType(
  "decimal",
  Money,
  (money) => money.amount,
  (amount) => new Money(amount),
);

export const echo = app.task("echo", on("types"), (value: unknown) => value);
export const later = app.task("later", on("types"), async (from: Date, days: number = 1, price?: Money) => ({
  at: new Date(+from + days * 864e5),
  price,
}));
export const find = app.task("find", on("types"), (names: string[]) => names.at(0));

export const neighbour = app.task("neighbour", on("crash", { attempts: 1 }), hold);
export const segfault = app.task("segfault", on("crash", { attempts: 1 }), () => {
  note("segfault");
  process.kill(process.pid, "SIGSEGV");
  block(60_000);
});
export const short = app.task("short", on("short", { attempts: 2, backoff: 1 }), (n: number) => {
  note("short", n);
  if (n === 150) process.exit(0);
  return currentJob().attempt;
});
export const single = app.task("once", on("once", { attempts: 1 }), (holds: boolean) => (holds ? hold("once") : 1));
export const stray = app.task("stray", on("stray", { attempts: 1 }), () => {
  void (async () => {
    while (!existsSync("victim")) await sleep(20);
    throw new Error("nobody awaits this");
  })();
});
export const victim = app.task("victim", on("stray", { attempts: 1 }), hold);

export const hang = app.task("hang", on("limit", { timeout: "1s", attempts: 2, backoff: 1 }), (forever: boolean) => {
  if (forever) note("hang", spawn("sleep", ["600"]).pid);
  while (forever) block(1000);
});
export const blocking = app.task(
  "blocking",
  on("blocking"),
  (ms: number) => (note("blocking"), block(ms), currentJob().attempt),
);
export const forking = app.task("forking", on("forking"), async () => {
  const child = fork("-e", ["process.send(20, () => process.exit())"]);
  const thread = new Worker("require('node:worker_threads').parentPort.postMessage(22)", { eval: true });
  const [[a], [b]] = await Promise.all([once(child, "message"), once(thread, "message")]);
  return a + b;
});

export const holds = Object.fromEntries(
  ["stop1", "stop2", "hung", "twice", "orphan", "failover", "fetched"].map((name) => [
    name,
    app.task(name, on(name), hold),
  ]),
);
export const turns = ["turn1", "turn2"].map((name) =>
  app.task(name, on(name), () => (note("turns", name), sleep(1300))),
);
export const pid = app.task("pid", on("pid"), () => process.pid);
export const deployed = app.task("deployed", on("deployed"), () => process.pid);
const ballast: Buffer[] = [];
export const grow = app.task(
  "grow",
  on("grow"),
  (megabytes: number) => (ballast.push(Buffer.alloc(megabytes << 20, 1)), process.pid),
);

const delays = [[RangeError, "2h"]] as const;
export const fail = app.task(
  "fail",
  on("retry", { backoff: "3h", delays }),
  (how: "retry" | "range" | "other" | "fatal") => {
    if (how === "retry" && currentJob().attempt > 2) return currentJob().attempt;
    throw {
      retry: new Retry({ after: 1 }),
      range: new RangeError("busy"),
      other: new Error("down"),
      fatal: new PermanentFailure("never"),
    }[how];
  },
);
export const outage = app.task("outage", on("outage"), () => Promise.reject(new Error("down")));

export const leaf = app.task("leaf", { queue: "leaves" }, (name: string) => note("leaves", name));
export const parent = app.task("parent", on("parents", { backoff: 1 }), () => {
  const { attempt } = currentJob();
  leaf.chain(`attempt ${attempt}`);
  if (attempt === 1) throw new Error("after the chain");
  if (attempt === 2) process.kill(process.pid, "SIGKILL");
});

export const square = app.task("square", { queue: "squares", attempts: 1 }, (n: number) => {
  if (n < 0) throw new RangeError("negative");
  return n * n;
});
export const sum = app.task("sum", { queue: "sums" }, async (summary: BatchSummary, file: string) => {
  let total = 0;
  for await (const result of square.sentBatch(summary.batch).results()) total += result.ok ? result.value : 0;
  note(file, `${summary.state} ${summary.succeeded} ${summary.failed} ${total}`);
});
export const fanOut = app.task("fanOut", on("sums"), (count: number) =>
  square.chainBatch(Array(count).fill(2), { then: sum.bind("fan") }),
);
export const slow = app.task("slow", on("progress"), () => {
  for (let done = 1; done <= 3; done++) currentJob().progress({ done, total: 10 });
  return hold("progress");
});

export const price = app.task("price", on("waits"), () => 5);
export const remote = app.task("remote", on("remote"), () => 6);
export const invoice = app.task("invoice", on("waits"), async (how: string): Promise<unknown> => {
  if (how === "result") return (await price.send()).result();
  if (how === "batch") return (await price.batch([undefined as never])).wait({ timeout: "1h" });
  if (how === "remote") return (await remote.send()).result();
  if (how !== "now") return price.job(how).result();
  return (await price.options({ delay: "1h" }).send()).result({ timeout: 0 }).catch((error: Error) => error.name);
});

export const overdue = ["1s", "2s"].map((timeout) =>
  app.task(`overdue ${timeout}`, on("overdue", { timeout, attempts: 1 }), () => {
    currentJob().signal.addEventListener("abort", () => note("asked"));
    return hold("overdue");
  }),
);
export const latecomer = app.task("latecomer", on("overdue", { attempts: 1 }), () => String(process.pid));
export const heldUp = app.task("heldUp", on("held", { timeout: "2s", attempts: 1 }), async (steps: number) => {
  note("held");
  for (let i = 0; i < steps; i++) await sleep(100, 0, { signal: currentJob().signal });
});
export const holdsUp = app.task("holdsUp", on("held", { attempts: 1 }), async () => {
  while (!existsSync("held")) await sleep(10);
  block(3500);
});
