// SPDX-License-Identifier: Apache-2.0
// Runs onDead in a capture. test_dead.py checks the calls.
import assert from "node:assert/strict";
import { DeadJob } from "drmq";
import { startCapture } from "drmq/testing";
import { app, exportTask, mark } from "./exports.mjs";

const capture = startCapture();
for (const expected of [[], ["onDead"]]) {
  await assert.rejects(exportTask.call("called"), /no paper/);
  assert.deepEqual(capture.jobs.map((job) => job.how), expected);
  capture.attempt++;
}
await exportTask.sendMany([["sent"], ["recover"]]);
await capture.run({ retry: true });
await mark.call(new DeadJob({ args: ["alone"], attempts: 2 }));
assert.throws(() => app.onDead(() => {}), /must be a task/);
