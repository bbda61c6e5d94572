// SPDX-License-Identifier: Apache-2.0
// The twin of echo.py. With the argument "send", "early", "replace", "unreadable" or "wake", it is a test of the sender.
import assert from "node:assert/strict";
import { once } from "node:events";
import { App, ResultTimeout } from "drmq";
import pg from "pg";

const pool = new pg.Pool();
export const app = new App("tasks", { outbox: pool, idsPerTask: false });
const echo = app.task("echo", { keepResult: "1h" }, (value: unknown) => value);
app.task("echo.count", (summary: { total: number }) => summary.total);
let warnings = 0;
process.on("warning", ({ message }) => (warnings += Number(message.includes("outside a transaction"))));

if (process.argv[2] === "send") {
  const connection = await pool.connect();
  const task = echo.options({ connection });
  await connection.query("BEGIN");
  const lost = await task.send("rolled back");
  await task.batch(["rolled back"]);
  await connection.query("ROLLBACK; BEGIN");
  const sent = await task.sendMany([["node"], ["\0\ud800'"]]);
  await task.options({ id: "later", delay: "1h", expires: "1h", priority: 3 }).send("later");
  const batch = await task.batch([1, 2]);
  assert.equal((await batch.status()).state, "sending");
  await assert.rejects(task.schedule("s", { every: "1h" }, 1), /take no connection/);
  await assert.rejects(task.send("x".repeat(8 << 20)), /the limit is/);
  await assert.rejects(app.declare("echo", { queue: "a b" }).options({ connection }).send(), /queue's name/);
  await assert.rejects(echo.options({ connection: pool }).send(1), /must be a client/);
  await assert.rejects(new App("tasks").declare("echo").options({ connection }).send(), /No worker would forward/);
  await assert.rejects(sent[0].result({ timeout: 0 }), ResultTimeout);
  await connection.query("COMMIT");
  connection.release();
  const stop = new AbortController();
  const working = process.argv[3] === "work" && app.work({ signal: stop.signal });
  assert.deepEqual(await Promise.all(sent.map((job) => job.result({ timeout: "120s" }))), ["node", "\0\ud800'"]);
  assert.equal((await batch.wait({ timeout: "120s" })).succeeded, 2);
  await assert.rejects(lost.result({ timeout: 0 }), ResultTimeout);
  stop.abort();
  await working;
  assert.equal(warnings, 0);
  await pool.end();
}

if (process.argv[2] === "early") {
  const connection = await pool.connect();
  const task = echo.options({ connection });
  const working = async (body: () => Promise<void>) => {
    const stop = new AbortController();
    await Promise.all([app.work({ signal: stop.signal }), body().finally(() => stop.abort())]);
  };
  for (const wrong of [{ id: "" }, { id: "é".repeat(128) }, { priority: 4 }, { id: "a", untilFinished: true, expires: "1h" }])
    await assert.rejects(task.options(wrong).send("invalid"), /must|cannot be combined/);
  const reused = task.options({ id: "node", untilFinished: true });
  await working(async () => assert.equal(await (await reused.send("first")).result({ timeout: "120s" }), "first"));
  const [second, later] = [await reused.send("second"), await task.options({ delay: "1h" }).send("later")];
  assert.equal((await later.status()).state, "pending");
  await assert.rejects(second.result({ timeout: 0 }), ResultTimeout);
  await assert.rejects((await new App("tasks", { outbox: pool, timeout: 0 }).declare("echo").options({ connection }).send()).cancel(), /not cancelled/);
  const cancelling = later.cancel();
  await working(async () => assert.deepEqual([await second.result({ timeout: "120s" }), await cancelling], ["second", true]));
  assert.equal(warnings, 1);
  connection.release();
  await pool.end();
}

if (process.argv[2] === "replace") {
  const connection = await pool.connect();
  const sent = await echo.options({ connection, id: "same", replace: true, delay: "1h" }).send("node");
  await assert.rejects(sent.info(), /not been forwarded/);
  connection.release();
  await pool.end();
}

if (process.argv[2] === "unreadable") {
  const connection = await pool.connect();
  assert.equal(await echo.job("done").result({ timeout: "120s" }), "first");
  assert.equal(await (await echo.options({ connection, id: "done" }).send("duplicate")).result(), "first");
  for (const options of [{ id: "done", untilFinished: true }, { id: "done", replace: true }, { id: "waiting", replace: true }, { id: "cancelled" }]) {
    const sent = await echo.options({ connection, ...options }).send("second");
    for (const call of [() => sent.result({ timeout: "120s" }), () => sent.cancel()])
      await assert.rejects(call, /Cannot read the outbox.*SELECT on drmq_outbox/);
  }
  assert.equal((await echo.job("waiting").info()).state, "delayed");
  connection.release();
  await pool.end();
}

if (process.argv[2] === "wake") {
  const [connection, listener] = [await pool.connect(), await pool.connect()];
  const notified = once(listener, "notification");
  await listener.query("LISTEN drmq_outbox");
  await connection.query("BEGIN");
  await echo.options({ connection }).send(1);
  await connection.query("COMMIT").finally(() => connection.release());
  assert.equal((await notified)[0].payload, "tasks");
  // The application survives a connection that breaks during the notification.
  const [sender, victim] = [await pool.connect(), await pool.connect()];
  victim.release();
  pool.once("acquire", (client) => (client as unknown as pg.Client).connection.stream.destroy());
  let isRemoved = false;
  pool.once("remove", () => (isRemoved = true));
  while (!isRemoved) await echo.options({ connection: sender }).send(2);
  sender.release();
  listener.release();
  await pool.end();
}
