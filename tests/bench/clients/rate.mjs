// SPDX-License-Identifier: Apache-2.0
// @ts-check
//
// node rate.mjs drmq|bullmq N CONCURRENCY: sends N empty jobs in batches, runs them, and prints both rates per second.
import * as bullmq from "bullmq";
import { startNode } from "drmq/testing";

const [count, concurrency] = process.argv.slice(3).map(Number);
const stop = new AbortController();
let done = 0;

async function handler() {
  if (++done === count) stop.abort();
}

/** @param {() => Promise<unknown>} sendThousand @param {() => Promise<unknown>} work */
async function measure(sendThousand, work) {
  const begin = performance.now();
  for (let sent = 0; sent < count; sent += 1000) await sendThousand();
  const middle = performance.now();
  await work();
  console.log([middle - begin, performance.now() - middle].map((ms) => Math.round((count * 1000) / ms)).join(" "));
}

if (process.argv[2] === "drmq") {
  const node = await startNode("--set=log.segment_size=64M");
  const queue = node.queue("jobs");
  await measure(() => queue.sendMany(Array(1000).fill({ data: {} })), () => queue.work(handler, { concurrency, signal: stop.signal }));
  await node.close();
} else {
  const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
  const queue = new bullmq.Queue("jobs", { connection });
  await queue.waitUntilReady();
  await measure(() => queue.addBulk(Array(1000).fill({ name: "job", data: {}, opts: { removeOnComplete: true } })), async () => {
    const worker = new bullmq.Worker("jobs", handler, { connection, concurrency });
    await new Promise((resolve) => stop.signal.addEventListener("abort", resolve));
    await worker.close();
  });
  await queue.close();
}
