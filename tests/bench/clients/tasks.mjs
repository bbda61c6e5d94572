// SPDX-License-Identifier: Apache-2.0
//
// node tasks.mjs drmq|bullmq N PROCESSES: runs N empty jobs in child processes, and prints their rate per second.
// All jobs are sent first. The clock starts when a further N / 10 have been acknowledged, so that it leaves out the start of the children.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import * as bullmq from "bullmq";
import { startNode } from "drmq/testing";
import { task } from "./tasks-app.mjs";

const [count, processes] = process.argv.slice(3).map(Number);
const warmUp = Math.ceil(count / 10);
let begin, end;

if (process.argv[2] === "drmq") {
  const node = await startNode("--set=log.segment_size=64M");
  const send = async (n) => {
    await task.sendMany(Array(n - 1).fill([]));
    return task.options({ keepResult: "1h" }).send();
  };
  const [first, last] = [await send(warmUp), await send(count)];
  const worker = spawn(process.execPath, ["node_modules/drmq/dist/command.js", "tasks-app.mjs", `--processes=${processes}`], { stdio: "ignore" });
  await first.result({ timeout: "5min" });
  begin = performance.now();
  await last.result({ timeout: "5min" });
  // Jobs may end out of order, so the time includes the stop, which waits for every acknowledgement.
  worker.kill();
  const [status] = await once(worker, "exit");
  end = performance.now();
  await node.close();
  if (status !== 0) throw new Error(`The worker has exited with status ${status}`);
} else {
  const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
  const queue = new bullmq.Queue("sandboxed", { connection });
  await queue.addBulk(Array(warmUp + count).fill({ name: "job", data: {}, opts: { removeOnComplete: true } }));
  const worker = new bullmq.Worker("sandboxed", resolve("tasks-job.mjs"), { connection, concurrency: processes });
  let done = 0;
  await new Promise((finish, fail) => worker.on("failed", (_, error) => fail(error)).on("completed", () => {
    if (++done === warmUp) begin = performance.now();
    if (done === warmUp + count) finish();
  }));
  end = performance.now();
  await Promise.all([worker.close(), queue.close()]);
}
console.log(Math.round((count * 1000) / (end - begin)));
