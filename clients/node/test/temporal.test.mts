// SPDX-License-Identifier: Apache-2.0
// Temporal values as times, durations and arguments.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { it } from "node:test";
import { App, Queue, Retry, type SendOptions, Snooze } from "drmq";
import { startCapture } from "drmq/testing";
import { COMMAND, node, start, until, wait } from "./support.mjs";

const duration = (text: string) => Temporal.Duration.from(text);
const noon = Temporal.ZonedDateTime.from("2100-01-01T12:00:00.000000001[Europe/Berlin]");

it("times and durations are options of a job", async (t) => {
  const capture = startCapture();
  t.after(() => capture.close());
  const cases: [SendOptions, string, number][] = [
    [{ startAt: noon }, "deliver_at_ms", Date.parse("2100-01-01T11:00Z")],
    [{ startAt: noon.toInstant() }, "deliver_at_ms", Date.parse("2100-01-01T11:00Z")],
    [{ expires: noon }, "expires_at_ms", Date.parse("2100-01-01T11:00Z")],
    [{ expires: duration("PT1H30M") }, "ttl_ms", 5_400_000],
    [{ delay: duration("P1W1D") }, "delay_ms", 8 * 86_400_000],
    [{ delay: duration("PT0.0001S") }, "delay_ms", 1],
  ];
  for (const [options, field, expected] of cases) {
    await new Queue("times").send(1, options);
    assert.equal(capture.jobs.at(-1)?.options[field], expected);
  }
  assert.equal(new Retry({ after: duration("PT2S") }).after, 2000);
  assert.equal(new Snooze(duration("PT1M")).after, 60_000);
});

it("a value that is no exact time or length is rejected", async () => {
  const queue = new Queue("wrong");
  const local = noon.toPlainDateTime();
  // @ts-expect-error It has no time zone.
  await assert.rejects(queue.send(1, { startAt: local }), /startAt must be .* Temporal.ZonedDateTime/);
  // @ts-expect-error It has no time zone.
  await assert.rejects(queue.send(1, { expires: local }), /expires must be .* Temporal.ZonedDateTime/);
  // @ts-expect-error It is no duration.
  await assert.rejects(queue.schedule("s", 1, { every: "1h", expires: noon }), /expires must be a duration/);
  await assert.rejects(queue.send(1, { delay: duration("P1M") }), /delay: P1M has no fixed length. Use days/);
  await assert.rejects(queue.send(1, { delay: duration("-PT1S") }), /delay must be between 0 and/);
});

it("a supervised worker returns each class unchanged, and declares a schedule from durations", async (t) => {
  writeFileSync(
    "temporal-app.mjs",
    `import { App, currentJob } from "drmq";
    export const app = new App("clock");
    const [moment, hour] = ["PT0.01S", "PT1H"].map((text) => Temporal.Duration.from(text));
    app.task("tick", { every: hour, expires: hour, keepResult: hour }, () => {});
    app.task("echo", { backoff: moment, timeout: hour }, (value) => {
      if (currentJob().attempt === 1) throw new Error("again");
      return value;
    });`,
  );
  start(t, COMMAND, ["temporal-app.mjs", "--processes=1"]);
  const day = noon.toPlainDate();
  const values = [
    noon,
    noon.toInstant(),
    noon.toPlainDateTime(),
    noon.toPlainTime(),
    duration("P1Y2M3DT4H"),
    day,
    day.withCalendar("gregory"),
    day.toPlainYearMonth(),
    day.toPlainMonthDay(),
  ];
  const echo = new App("clock").declare<[object[]], object[]>("echo", { keepResult: duration("PT1H") });
  const result = await (await echo.send(values)).result(wait);
  const describe = (value: object) => [value.constructor, String(value)];
  assert.deepEqual(result.map(describe), values.map(describe));
  await until(async () => (await (await fetch(`${node.url}/schedules`)).text()).includes("clock.tick"));
});

it("a registered type comes before a class of Temporal", async (t) => {
  const capture = startCapture();
  t.after(() => capture.close());
  const app = new App("tasks");
  app.registerType("moment", Temporal.Instant, String, (text) => Temporal.Instant.from(text));
  await app.declare("own").send(Temporal.Instant.from("2100-01-01T00:00Z"));
  assert.deepEqual(Object(capture.jobs[0].data).args, [{ $type: "moment", value: "2100-01-01T00:00:00Z" }]);
});
