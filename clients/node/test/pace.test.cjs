// SPDX-License-Identifier: Apache-2.0
// How many jobs a worker fetches ahead, on a simulated clock.
/* global require */
/* eslint-disable @typescript-eslint/no-require-imports */
const assert = require("node:assert/strict");
const { join } = require("node:path");
const { performance } = require("node:perf_hooks");
const { it } = require("node:test");
const { HeldJob, Worker } = require(join(require.resolve("drmq"), "../worker/worker.js"));

for (const [atOnce, idleMs, expected] of [
  [1, 0, 100],
  [1, 1000, 100],
  [100, 0, 5000],
]) {
  it(`fetches ${expected} jobs of 1 ms if ${atOnce} run at once, with pauses of ${idleMs} ms`, (t) => {
    const worker = new Worker({}, [], { capacity: 100 }, {});
    let now = 1000;
    t.mock.method(performance, "now", () => now);
    for (let offset = 0; offset < 5000; offset++) {
      now += idleMs + 1 / atOnce;
      worker.finish(new HeldJob({ partition: 0, offset }, {}, now - 1), { route: "ack" }, 1);
    }
    assert.equal(worker.ahead, expected);
  });
}
