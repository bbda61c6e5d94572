// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { type TestContext, after, test } from "node:test";
import { App, type GatewayError, Queue, type SendOptions } from "drmq";
import { node, proxy, range, tool } from "./support.mjs";

after(() => node.close());

const KINDS: Record<string, (n: number) => SendOptions> = {
  plain: () => ({}),
  key: (n) => ({ key: `k${n}` }),
  id: (n) => ({ id: `${n}` }),
  untilFinished: (n) => ({ id: `${n}`, untilFinished: true }),
  replace: (n) => ({ id: `${n}`, replace: true }),
};

const values = async (topic: string) => (await tool("drmq-recv", `${topic} -e`)).split("\n").slice(0, -1).map(Number);
const errors = (sends: Promise<unknown>[]) =>
  Promise.all(sends.map((send) => send.then(String, (error: GatewayError) => error.message)));

/** Records the body of each request to produce. With `losesFirst`, the first is stored but gets the status 503. */
async function watched(t: TestContext, name: string, losesFirst = false) {
  const bodies: string[] = [];
  const { url } = await proxy(t, (path, request, response) =>
    path.includes("/produce") && bodies.push(request) === 1 && losesFirst ? { status: 503 } : response,
  );
  const sizes = () => bodies.map((body) => JSON.parse(body).length as number);
  return { queue: new Queue(name, { url }), bodies, sizes };
}

test("each kind has its request, and each caller its job", async (t) => {
  const { queue, bodies, sizes } = await watched(t, "kinds");
  const sent = await Promise.all(range(100).map((n) => queue.send(n, Object.values(KINDS)[n % 5](n))));
  const stored = await values("kinds");
  assert.deepEqual(sizes(), [20, 20, 20, 20, 20]);
  assert.deepEqual(
    sent.map((job) => stored[Number(job.id.slice(2))]),
    range(100),
  );
  bodies.length = 0;
  await Promise.all(range(1001).map((n) => queue.send(n)));
  assert.deepEqual(sizes().sort(), [1, 1000]);
});

test("delayed jobs have a request of their own", async (t) => {
  const { queue, sizes } = await watched(t, "delays");
  const options = [{ delay: "1h" }, {}, {}, {}, { startAt: new Date(Date.now() + 3_600_000) }] as const;
  await Promise.all(options.map((one) => queue.send(0, one)));
  assert.deepEqual(sizes().sort(), [2, 3]);
});

for (const option of ["delay", "expires"]) {
  test(`a job that a compacted queue rejects fails alone: ${option}`, async () => {
    await tool("drmqctl", `topics create compact-${option} --partitions 4 --cleanup compact`);
    const queue = new Queue(`compact-${option}`);
    const [good, bad] = [queue.send(1, { key: "a" }), queue.send(2, { key: "b", [option]: "1h" })];
    await Promise.all([good, assert.rejects(bad, { status: 400 })]);
    assert.deepEqual(await values(queue.name), [1]);
  });
}

for (const [kind, options] of Object.entries(KINDS)) {
  test(`an invalid or large job fails alone: ${kind}`, async (t) => {
    await tool("drmqctl", `topics create bad-${kind} --partitions 4 --max-message-bytes 1K`);
    const { queue, bodies } = await watched(t, `bad-${kind}`);
    const send = (n: number) =>
      queue.send(n === 5 ? "x".repeat(2000) : n, { ...options(n), priority: n === 13 ? 9 : 0 });
    const outcomes = range(20).map((n) =>
      send(n).then(
        (job) => job.duplicate,
        (error: GatewayError) => error.status,
      ),
    );
    assert.deepEqual(
      await Promise.all(outcomes),
      range(20).map((n) => ({ 5: 413, 13: 400 })[n] ?? false),
    );
    assert.ok(bodies.length < 20);
    assert.deepEqual(
      (await values(queue.name)).sort((a, b) => a - b),
      range(20).filter((n) => n !== 5 && n !== 13),
    );
  });

  test(`a request is repeated unchanged: ${kind}`, async (t) => {
    const { queue, bodies } = await watched(t, `lost-${kind}`, true);
    const sent = await Promise.all(range(3).map((n) => queue.send(n, options(n))));
    assert.deepEqual(
      [sent.map((job) => job.id), bodies, await values(queue.name)],
      [["0:0", "0:1", "0:2"], [bodies[0], bodies[0]], range(3)],
    );
  });
}

test("a request that may have stored jobs is not split", async (t) => {
  const { queue, sizes } = await watched(t, "doubt", true);
  const texts = await errors([queue.send(1), queue.send(2, { priority: 9 })]);
  await Promise.all([queue.send(1, { id: "1" }), queue.send(2, { id: "2" })]);
  await tool("drmqctl", "topics alter doubt --max-message-bytes 1K"); // the Queue object has cached the earlier limit
  texts.push(...(await errors([queue.send(3, { id: "3" }), queue.send("x".repeat(2000), { id: "4" })])));
  for (const text of texts) assert.match(text, /may have been stored/);
  assert.deepEqual(sizes(), [2, 2, 2, 2]);
  await Promise.all([queue.send(5, { id: "5" }), assert.rejects(queue.send("x".repeat(2000), { id: "6" }))]);
});

test("a joined send takes the id of a cancelled job, also with mocked timers", async (t) => {
  const task = new App("ids", { group: "workers" }).declare("task");
  const send = (ids: string) => Promise.all([...ids].map((id) => task.options({ id }).send()));
  assert.ok(await (await send("ab"))[0].cancel());
  t.mock.timers.enable({ apis: ["setImmediate"] });
  assert.deepEqual(
    (await send("aab")).map((job) => `${job.id} ${job.duplicate}`),
    ["0:2 false", "0:2 true", "0:1 true"],
  );
});

test("a wait for a result needs no timer that a test has mocked", async (t) => {
  const job = await new Queue("mocked").send(1, { keepResult: "1h" });
  assert.ok(await job.cancel());
  t.mock.timers.enable({ apis: ["setImmediate"] });
  await assert.rejects(job.result({ signal: AbortSignal.timeout(60_000) }), /cancelled/);
});
