// SPDX-License-Identifier: Apache-2.0
// Runs under Jest without any configuration. A local server stands for the real gateway, which no test job may reach.
/* global require, process, test, expect, AbortController, Buffer */
/* eslint-disable @typescript-eslint/no-require-imports */
const { once } = require("node:events");
const http = require("node:http");
const { App, Queue } = require("drmq");
const { startNode } = require("drmq/testing");

test("queues and tasks that are made at import use the node of each test", async () => {
  const requests = [];
  const real = http.createServer((request, response) =>
    response.writeHead(400).end(String(requests.push(request.url))),
  );
  await once(real.listen(0, "127.0.0.1").unref(), "listening");
  const url = (process.env.DRMQ_URL = `http://127.0.0.1:${real.address().port}`);
  const queues = [new Queue("a"), new Queue("b", { url, token: "secret" })];
  const app = new App("tasks", { url });
  const echo = app.task("echo", { keepResult: "1h" }, (value) => value);

  for (let round = 0; round < 2; round++) {
    const node = await startNode();
    // A module can also be imported during a test. The library does not take the second address for a local one.
    if (round === 0) {
      queues.push(new Queue("c"), new Queue("d", { url: url.replace("127.0.0.1", "[::ffff:127.0.0.1]") }));
    }
    for (const queue of queues) expect((await queue.send(1)).id).toBe("0:0");
    const stop = new AbortController();
    const worker = app.work({ signal: stop.signal });
    const value = { at: new Date(), list: [Buffer.from("x")] };
    expect(await (await echo.send(value)).result({ timeout: "60s" })).toEqual(value);
    const day = await echo
      .options({ delay: Temporal.Duration.from("PT0.001S") })
      .send(Temporal.PlainDate.from("2030-01-02"));
    expect((await day.result({ timeout: "60s" })).dayOfYear).toBe(2);
    stop.abort();
    await worker;
    await node.close();
  }
  expect([requests, process.env.DRMQ_URL]).toEqual([[], url]);
  real.close();
}, 200_000);

test("a queue of one node stays with it when another starts", async () => {
  const first = await startNode();
  const queue = new Queue("a", { url: first.url });
  await queue.send(1);
  const second = await startNode();
  expect([(await queue.send(2)).id, (await second.queue("a").send(1)).id]).toEqual(["0:1", "0:0"]);
  await Promise.all([first.close(), second.close()]);
}, 200_000);
