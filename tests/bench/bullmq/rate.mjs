// SPDX-License-Identifier: Apache-2.0
// @ts-check
//
// BullMQ's side of jobs.sh: node rate.mjs PORT N plain|priorities
// Adds N jobs of 100 bytes, and prints how many of them a worker completes per second. The first fifth is a warm-up.
import { Queue, Worker } from "bullmq";

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const count = Number(process.argv[3]);
const hasPriorities = process.argv[4] === "priorities";
const warmUp = Math.ceil(count / 5);

const queue = new Queue("jobs", { connection });
await queue.obliterate({ force: true });
for (let added = 0; added < count; added += 1000) {
  await queue.addBulk(Array.from({ length: Math.min(1000, count - added) }, () => ({
    name: "job",
    data: "x".repeat(100),
    opts: { removeOnComplete: true, priority: hasPriorities ? 1 + Math.floor(Math.random() * 4) : 0 },
  })));
}

const worker = new Worker("jobs", async () => {}, { connection, concurrency: 800 });
let completed = 0;
let begin = 0;
worker.on("error", (/** @type {Error} */ error) => {
  console.error(error);
  process.exit(1);
});
worker.on("completed", () => {
  completed++;
  if (completed === warmUp) begin = performance.now();
  if (completed === count) {
    console.log(Math.round(((count - warmUp) * 1000) / (performance.now() - begin)));
    process.exit(0);
  }
});
