// SPDX-License-Identifier: Apache-2.0
// Makes the call that each line of its input describes, and prints what the caller learns. calls.py does the same.
import { createInterface } from "node:readline";
import { App, Queue, currentJob } from "drmq";
import { startCapture } from "drmq/testing";

async function call(name, queue, { url, ...given }, isCaptured) {
  const options = Object.fromEntries(Object.entries(given).map(([option, value]) =>
    [option.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), typeof value === "number" && value > 1e12 ? new Date(value) : value]));
  const [app, plain] = [new App("tasks"), new Queue(queue, { url })];
  const [other, task] = [app.declare("other", { queue: "others" }), new App("tasks", { url, idsPerTask: false }).declare("task", { queue }).options(options)];
  const inJob = async (handler) => {
    const [parent, stop] = [app.task("parent", { queue: `parent-${queue}`, attempts: 1, keepResult: "1h" }, handler), new AbortController()];
    if (isCaptured) return parent.call();
    const [sent, done] = [await parent.send(), app.work({ signal: stop.signal, log: () => {} })];
    await sent.result({ timeout: "60s" }).finally(() => (stop.abort(), done));
  };
  await {
    "queue.send": () => plain.send(1, options),
    "queue.send_many": () => plain.sendMany([{ data: 1, ...options }]),
    "queue.schedule": () => plain.schedule(queue, 1, { every: "100d", ...options }),
    "job.chain": () => inJob(() => currentJob().chain(plain, 1, options)),
    send: () => task.send(1),
    send_async: () => task.send(1),
    send_many: () => task.sendMany([[1]]),
    bind: () => task.bind(1).send(1),
    schedule: () => task.schedule(queue, { every: "100d" }, 1),
    chain: () => inJob(() => task.chain(1)),
    batch: () => task.batch([1]),
    chain_batch: () => inJob(() => task.chainBatch([1])),
    then: () => other.batch([], { then: task.bind(1) }),
    on_failure: () => other.options({ expires: "1ms" }).batch([1], { onFailure: task }),
  }[name]();
}

for await (const line of createInterface(process.stdin)) {
  const [request, reply] = [JSON.parse(line), { warnings: [] }];
  const capture = request[3] ? startCapture() : undefined;
  process.emitWarning = (text) => reply.warnings.push(text);
  await call(...request).catch((error) => (reply.error = error.message));
  capture?.close();
  console.log(JSON.stringify({ ...reply, captured: capture?.jobs.filter((job) => job.queue === request[1]).map((job) => job.options) }));
}
