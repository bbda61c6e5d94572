// SPDX-License-Identifier: Apache-2.0
//
// The Node side of the rows bullmq-*, with the commands and the environment of jobs.py. A worker is a single process.
import { openSync, readSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const { SIDE, ADDRESS, QUEUE } = process.env;
const concurrency = 100;
const now = () => Number(process.hrtime.bigint()) / 1e6;

function cpuUsec() {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/** Uses `usec` microseconds of CPU time, or writes the time to `fifo`, or returns the time after `ms`. */
async function handler({ data: { usec, fifo, ms } }) {
  if (ms) await sleep(ms);
  if (ms !== undefined) return now();
  if (fifo) writeFileSync(fifo, String(now()));
  if (usec) for (const end = cpuUsec() + usec; cpuUsec() < end; );
}

const sides = {
  async drmq() {
    const { Queue } = await import("drmq");
    const queue = new Queue(QUEUE, { url: `http://${ADDRESS}`, group: QUEUE });
    return {
      work: () => queue.work(handler, { concurrency }),
      send: (data) => queue.send(data),
      call: async (data) => (await queue.send(data, { keepResult: "1h" })).result(),
      sendMany: (data, count) => queue.sendMany(Array(count).fill({ data })),
      async hasBacklog() {
        const response = await new Promise((done, fail) => get(`http://${ADDRESS}/consumer-groups/${QUEUE}`, done).on("error", fail));
        const group = await json(response);
        // The group is missing until a worker has created it.
        return response.statusCode === 404 || group.partitions.length === 0 || group.lag > 0;
      },
    };
  },
  async bullmq() {
    const { Queue, QueueEvents, Worker } = await import("bullmq");
    const [host, port] = ADDRESS.split(":");
    const connection = { host, port: Number(port) };
    const queue = new Queue(QUEUE, { connection, defaultJobOptions: { removeOnComplete: true } });
    // By default, it misses a job that ends before its first read.
    const lastEventId = `${Date.now()}-0`;
    const events = process.argv[2] === "result" ? new QueueEvents(QUEUE, { connection, lastEventId }) : undefined;
    await events?.waitUntilReady();
    return {
      work: () => new Worker(QUEUE, handler, { connection, concurrency, autorun: false }).run(),
      send: (data) => queue.add("job", data),
      call: async (data) => (await queue.add("job", data, { removeOnComplete: { age: 3600 } })).waitUntilFinished(events),
      sendMany: (data, count) => queue.addBulk(Array(count).fill({ name: "job", data })),
      hasBacklog: async () => (await queue.getJobCountByTypes("wait", "active", "failed")) > 0,
    };
  },
};
const side = await sides[SIDE]();

async function awaitAcknowledgements() {
  while (await side.hasBacklog()) await sleep(20);
}

const commands = {
  work: side.work,
  async drain(count, usec, ...pids) {
    await side.send({});
    await awaitAcknowledgements();
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    // These end the requests that the workers have left waiting, so that they get no head start.
    for (let i = 0; i < pids.length; i++) await side.send({ usec });
    for (let left = count - pids.length; left > 0; left -= 1000) await side.sendMany({ usec }, Math.min(left, 1000));
    const begin = now();
    for (const pid of pids) process.kill(pid, "SIGCONT");
    await awaitAcknowledgements();
    return (1000 * count) / (now() - begin);
  },
  /** The workers run meanwhile. A quarter as many jobs go first, to warm up this process. */
  async large(count) {
    const rows = Array.from({ length: 1700 }, (_, id) => ({ id, name: `name ${id}`, price: id * 1.5, tags: ["a", "b"] }));
    let begin;
    for (const n of [count >> 2, count]) {
      begin = now();
      for (let i = 0; i < n; i++) await side.send({ rows });
      await awaitAcknowledgements();
    }
    return (1000 * count) / (now() - begin);
  },
  /** As many jobs go first without a pause, to warm up this process. */
  async start(count) {
    const [fifo, buffer, times] = [openSync("starts", "r+"), Buffer.alloc(64), []];
    for (let i = 0; i < 2 * count; i++) {
      if (i >= count) await sleep(10);
      const begin = now();
      await side.send({ fifo: "starts" });
      times.push(Number(buffer.toString("ascii", 0, readSync(fifo, buffer))) - begin);
    }
    return times.slice(count).sort((a, b) => a - b)[count >> 1];
  },
  /** Ten times as many empty jobs go first, to warm up this process. */
  async result(count) {
    const times = [];
    for (let i = 0; i < 10 * count; i++) await side.call({ ms: 0 });
    while (times.length < count) times.push(await side.call({ ms: 50 }).then((end) => now() - end));
    return times.sort((a, b) => a - b)[count >> 1];
  },
};
console.log((await commands[process.argv[2]](...process.argv.slice(3).map(Number))).toFixed(3));
process.exit(0);
