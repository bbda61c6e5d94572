// SPDX-License-Identifier: Apache-2.0
// The Node program of test_variants.py, which describes it.
import { AsyncLocalStorage } from "node:async_hooks";
import { spawnSync } from "node:child_process";
import { appendFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { App, Queue, currentJob } from "drmq";
import { startCapture } from "drmq/testing";

const { STYLE, OUTBOX } = process.env;
const outbox = OUTBOX && new (await import("pg")).default.Pool({ connectionString: OUTBOX });
export const app = new App("shop", { outbox });

const variable = new AsyncLocalStorage();
const enter = (job, header) => header in job.headers && variable.enterWith(job.headers[header]);
// An async hook can set the handler's context only before its first await.
const hook = (body) => (STYLE === "sync" ? body : async (...args) => Promise.all([body(...args), nextTurn()]));
const handler = (body) => (STYLE === "sync" ? body : async (...args) => (await nextTurn(), body(...args)));
app.beforeJob(hook((job) => enter(job, "before")));
app.aroundJob(hook((job, run) => (enter(job, "around"), run())));
app.afterJob(hook((job) => enter(job, "after")));

const tenant = app.task("tenant", handler(() => variable.getStore()));
for (const name of ["cleanup", "report"]) app.task(name, { cron: "0 3 1 1 *" }, handler(() => console.log(`ran ${name}`)));
const note = app.task("note", handler(({ ownId, args }) => appendFileSync("dead", `${JSON.stringify({ own_id: ownId, args, headers: currentJob().headers })}\n`)));
const fail = app.task("fail", { attempts: 1, onDead: note }, handler(() => {
  throw new Error("no paper");
}));
const shell = handler((script) => spawnSync("sh", ["-c", script], { stdio: "inherit" }).status);
app.task("shell", shell);
app.task("limited", { attempts: 1, timeout: "1s" }, shell);

async function capture() {
  const recording = startCapture();
  const jobs = [
    await tenant.options({ keepResult: "1h" }).send(),
    await tenant.options({ delay: "1h" }).send(),
    await tenant.options({ id: "own" }).send(),
    await fail.send("argument"),
  ];
  const states = () => Promise.all(jobs.map(async (job, i) => (await (i < 3 ? tenant : fail).job(job.id).status()).state));
  const errorOf = (promise) => promise.catch((error) => error.name);
  console.log(JSON.stringify([
    await states(),
    [await tenant.job(jobs[1].id).cancel(), await jobs[1].cancel(), await tenant.job("own").cancel()],
    await states(),
    (await recording.run({ retry: true })).map((job) => job.task),
    await states(),
    [await jobs[0].cancel(), await errorOf(jobs[1].result()), await errorOf(tenant.job("unknown").status())],
  ]));
}

const programs = {
  capture,
  show() {
    console.log(inspect([app, tenant, new Queue("shop")], { depth: 10, showHidden: true }));
    return app.ping();
  },
};
if (process.argv[1].endsWith("variants.mjs")) await programs[process.argv[2]]();
