// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { App, type BatchSummary, DeadJob, JobFailed, PermanentFailure, Queue, Snooze, currentJob } from "drmq";
import { startCapture } from "drmq/testing";

const app = new App("tasks", { queues: ["bulk"] });
const note = app.task("note", { keepResult: "1h" }, (value: unknown) => value);
const day = app.task("day", { attempts: 2 }, async (n: number) => {
  if (n) return new Date(n);
  note.chain("never");
  throw new RangeError("no day");
});
const ended = app.task("ended", async ({ batch }: BatchSummary, how: string) => {
  const values: unknown[] = [how];
  for await (const one of day.options({ queue: "bulk" }).sentBatch(batch).results()) {
    values.push(one.ok ? one.value : "failed");
  }
  note.chain(values);
});
const begin = app.task("begin", (days: number[]) =>
  day.options({ queue: "bulk" }).chainBatch(days, { then: ended.bind("then"), onFailure: ended.bind("failure") }),
);

function start(t: TestContext) {
  const capture = startCapture();
  t.after(() => capture.close());
  return capture;
}

test("a capture runs chains and batches", async (t) => {
  const capture = start(t);
  await note.schedule("never", { every: "1s" }, 1);
  await new Queue("plain").send(1);
  await app.declare("elsewhere").send();
  for (const count of [0, 2, 1001]) {
    await begin.send(Array(count).fill(1));
    const ran = await capture.run();
    assert.deepEqual(
      ran.map((job) => job.task),
      ["begin", ...Array(count).fill("day"), "ended", "note"],
    );
    assert.equal(ran.filter((job) => job.queue === "bulk").length, count);
    assert.deepEqual(ran.at(-1)?.args, [["then", ...Array(count).fill(new Date(1))]]);
  }
});

test("it throws a failure, or retries the job", async (t) => {
  const capture = start(t);
  const sent = await day.send(0);
  await begin.send([0, 2]);
  await assert.rejects(capture.run(), RangeError);
  await assert.rejects(sent.result(), JobFailed);
  const ran = await capture.run({ retry: true });
  assert.deepEqual(
    ran.map((job) => job.task),
    ["begin", "day", "day", "day", "ended", "note"],
  );
  assert.deepEqual([ran.at(-1)?.args, capture.errors.length], [[["failure", "failed", new Date(2)]], 2]);
});

test("a cancelled job frees its id, unless one with it has run", async (t) => {
  const capture = start(t);
  const task = note.options({ id: "a" });
  assert.ok(await (await task.send(1)).cancel());
  const second = await task.send(2);
  await capture.run();
  assert.equal(await second.result(), 2);
  assert.ok(await (await task.options({ untilFinished: true }).send(3)).cancel());
  await task.send(4);
  assert.deepEqual(await capture.run(), []);
});

test("it applies ids, and keeps results", async (t) => {
  const capture = start(t);
  await note.options({ id: "a" }).send("forgotten");
  capture.jobs.length = 0;
  const tasks = [{ id: "a" }, { id: "b", replace: true }, { id: "c", untilFinished: true }].map((options) =>
    note.options(options),
  );
  for (const [values, results] of [
    [
      [1, 2],
      [1, 1, 2, 2, 1, 1],
    ],
    [[3], [1, 3, 3]],
  ]) {
    const sent = [];
    for (const task of tasks) for (const value of values) sent.push(await task.send(value));
    await capture.run();
    assert.deepEqual(await Promise.all(sent.map((job) => job.result())), results);
  }
});

test("a hook around a job can fail it or snooze it", async (t) => {
  const [capture, own] = [start(t), new App("tasks")];
  const task = own.task("t", () => note.chain(1));
  own.aroundJob(async ({ key }, run) => {
    if (key === "locked") throw new Snooze("1h");
    if (key === "skip") return;
    await run();
    if (key === "twice") await run();
    throw new Error("cannot commit");
  });
  for (const [key, text] of Object.entries({
    commit: /cannot commit/,
    skip: /without calling/,
    twice: /only once/,
    locked: /after 5 attempts/,
  })) {
    await task.options({ key }).send();
    await assert.rejects(capture.run({ limit: 5 }), text);
  }
  assert.equal(capture.jobs.length, 4);
});

test("a running job has a status, and its outcome is discarded if it is cancelled", async (t) => {
  const [capture, own] = [start(t), new App("tasks")];
  const task = own.task("t", { keepResult: "1h" }, async (): Promise<void> => {
    const job = currentJob();
    if (job.attempt === 1) throw new Error("first");
    job.progress({ done: 1 });
    const { state, attempt, progress, error } = await sent.status();
    seen.push(state, attempt, progress, /first/.test(String(error)), await sent.cancel(), job.signal.aborted);
    note.chain("never");
  });
  const [sent, seen] = [await task.send(), [] as unknown[]];
  await assert.rejects(sent.result(), /runs no jobs before run/);
  assert.deepEqual(
    (await capture.run({ retry: true })).map((job) => job.task),
    ["t", "t"],
  );
  assert.deepEqual(seen, ["running", 2, { done: 1 }, true, true, true]);
  assert.deepEqual([(await sent.info()).state, capture.errors], ["cancelled", []]);
});

test("a batch and a job in the outbox can be cancelled", async (t) => {
  const capture = start(t);
  const row = await new App("tasks", { outbox: { idleCount: 0 } as never })
    .declare("row")
    .options({ connection: {} as never })
    .send();
  assert.deepEqual(
    [(await row.status()).state, await row.cancel(), (await row.status()).state],
    ["ready", true, "cancelled"],
  );
  const batch = await note.batch([1, 2], { onFailure: note });
  await assert.rejects(batch.wait(), /runs no jobs before run/);
  assert.deepEqual([(await batch.status()).pending, await batch.cancel(), (await batch.wait()).failed], [2, 2, 2]);
  assert.deepEqual(
    (await capture.run()).map((job) => job.how),
    ["onFailure"],
  );
});

test("the App's queue is the default for its tasks", () => {
  const own = new App("shop");
  assert.deepEqual(
    [own.task("a", () => {}), own.declare("b"), own.declare("c", { queue: "mail" }), note].map((task) => task.queue),
    ["shop", "shop", "mail", "tasks"],
  );
  for (const queue of ["", "a b", 1, null]) assert.throws(() => new App({ queue: queue as never }), /queue's name/);
});

test("a task gets the id that it was sent with, also as a dead job", async (t) => {
  const capture = start(t);
  for (const idsPerTask of [undefined, false]) {
    const [own, seen] = [new App("shop", { idsPerTask }), [] as unknown[]];
    capture.jobs.length = 0;
    const onDead = own.task("dead", (dead: DeadJob) => seen.push(dead.ownId));
    const poll = own.task("poll", { attempts: 1, onDead }, (left: number): void => {
      seen.push(currentJob().ownId);
      if (left === 0) throw new Error("enough");
      poll.options({ id: currentJob().ownId, replace: true }).chain(left - 1);
    });
    await poll.options({ id: "poll:7" }).send(2);
    await capture.run({ retry: true });
    await onDead.send(new DeadJob({ task: "poll", ownId: "poll:7" }));
    await capture.run();
    assert.deepEqual(seen, Array(5).fill("poll:7"));
    assert.equal(capture.jobs[2].options.dedup_id, idsPerTask === false ? "poll:7" : "poll:poll:7");
  }
});

test("Apps with different queues run their own task of a name", async (t) => {
  const [capture, seen] = [start(t), [] as string[]];
  for (const queue of ["shop", "blog"]) await new App(queue).task("delete", () => seen.push(queue)).send();
  await capture.run();
  assert.deepEqual(seen, ["shop", "blog"]);
});

test("the only error of a group counts as itself, and a failed clean-up hides neither error", async (t) => {
  const [capture, own] = [start(t), new App("errors")];
  const any = own.task("any", { attempts: 3 }, (count: number) => {
    const error = currentJob().snoozes ? new PermanentFailure("never") : new Snooze("1h");
    return Promise.any([error, error, new Error("down")].slice(0, count).map((one) => Promise.reject(one)));
  });
  const using = own.task("using", { attempts: 1 }, () => {
    (0, eval)("{ using file = { [Symbol.dispose]() { throw new Error('no close'); } }; throw new Error('no paper'); }");
  });
  const sent = [await any.send(1), await any.send(2), await any.send(3), await using.send()];
  await capture.run({ retry: true });
  const [one, two, mixed, both] = await Promise.all(sent.map((job) => job.info()));
  assert.deepEqual(
    [one, two, mixed].map(({ snoozes = 0, attempts }) => `${snoozes} ${attempts}`),
    ["1 1", "1 1", "0 3"],
  );
  assert.match(String(both.error), /Including: Error: no paper.*While cleaning up: Error: no close/s);
});

test("an argument of a type that only a newer worker knows is retried", async (t) => {
  const capture = start(t);
  class Money {
    cents = 1;
  }
  const [sender, worker] = [new App("types"), new App("types")];
  sender.registerType(
    "money",
    Money,
    () => 1,
    () => new Money(),
  );
  const sent = await sender.declare("pay").send(new Money());
  await worker.task("pay", { attempts: 2 }, () => {}).send();
  await capture.run({ retry: true });
  assert.equal((await sent.info()).attempts, 2);
});

test("a second bind() adds arguments", async (t) => {
  const capture = start(t);
  await app
    .declare<[number, string]>("bound")
    .bind("a")
    .bind(...(["b"] as never as []))
    .send(1);
  assert.deepEqual(capture.jobs[0].args, [1, "a", "b"]);
});

test("settings that could have no effect are errors", async () => {
  for (const options of [{ id: "a" }, { id: 0 }, { delay: "1h" }] as never[]) {
    await assert.rejects(note.options(options).schedule("s", { every: "1h" }, 1), /takes no option/);
    await assert.rejects(note.schedule("s", Object.assign({ every: "1h" }, options), 1), /takes no option/);
  }
  const [limited, parent] = [new App("limited"), new App("parent", { url: "http://127.0.0.1:1" })];
  limited.task("t", () => {});
  limited.queue("misspelled", { concurrency: 1 });
  await assert.rejects(limited.work({ signal: AbortSignal.abort() }), /misspelled has limits/);
  const task = parent.task("t", { onDead: note }, () => {});
  await assert.rejects(parent.work({ signal: AbortSignal.abort() }), /Queue tasks has another url/);
  await assert.rejects(task.batch([], { then: note }), /Queue tasks has another url/);
});

test("wrong definitions fail at once", () => {
  for (const options of [undefined, {}, { name: "shop" }]) {
    assert.throws(() => new App(options as never), /needs a queue.*add queue: "tasks".*add idsPerTask: false/);
  }
  for (const idsPerTask of [true, false]) {
    assert.throws(() => new App({ idsPerTask } as never), /add queue: "tasks" and keep its other options$/);
  }
  assert.throws(() => new App("shop", { queue: "mail" } as never), /only as the first/);
  assert.throws(() => new App("a.b").task("a", { cron: "* * * * *" }, () => {}), /unlike its queue.*{ name }/);
  new App("a.b").task("a", () => {});
  assert.throws(() => app.task("a", { noOverlap: true }, () => {}), /either cron/);
  assert.throws(() => app.task("a", { every: "1h", zone: "UTC" }, () => {}), /have a zone/);
  assert.throws(() => new App("tasks", { name: "a.b" }), /1 to 64/);
  assert.throws(() => new App("tasks", { queues: "bulk" as never }), /list of names/);
  assert.throws(() => note.options({ queue: "bluk" }), /not declared/);
});
