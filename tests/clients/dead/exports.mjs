// SPDX-License-Identifier: Apache-2.0
// Tasks that fail in the way that their argument names. exports.py has the same ones.
import { appendFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, PermanentFailure, currentJob } from "drmq";

export const app = new App("tasks");

const note = (callback) => (dead) => {
  const args = dead.args.map((value) => (Buffer.isBuffer(value) ? `bytes ${value.toString("hex")}` : value));
  appendFileSync("calls", `${JSON.stringify({ ...dead, args, own_id: dead.ownId, callback, tenant: currentJob().headers.tenant })}\n`);
  if (args[0] === "twice") throw new PermanentFailure("The callback fails too");
};
export const mark = app.task("mark", { queue: process.env.MARK_QUEUE ?? "jobs" }, note("mark"));
app.onDead(app.task("fallback", { queue: "jobs" }, note("fallback")));

async function fail(how) {
  if (how === "crash") process.exit(9);
  if (how === "hang") {
    writeFileSync("running", "");
    await sleep(600_000, undefined, { signal: currentJob().signal });
  }
  if (how !== "recover" || currentJob().attempt === 1) throw new (how === "reject" ? PermanentFailure : Error)("no paper");
}

export const exportTask = app.task("export", { queue: "jobs", attempts: 2, backoff: "1ms", onDead: mark }, fail);
app.task("limited", { queue: "jobs", attempts: 1, timeout: "100ms", onDead: mark }, fail);
app.task("other", { queue: "jobs", attempts: 1 }, fail);
