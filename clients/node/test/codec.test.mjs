// SPDX-License-Identifier: Apache-2.0
// Compares the codec with its plain definition, which has no short cuts, on random values.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { URL } from "node:url";
import { runInNewContext } from "node:vm";
import { App, currentJob } from "drmq";
import { startCapture } from "drmq/testing";

const load = (path) => import(new URL(path, import.meta.resolve("drmq")));
const { Codec } = await load("base/codec.js");
const { encodeData, parseData } = await load("base/values.js");

let seed = 1;
const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
const pick = (list) => list[Math.floor(random() * list.length)];
const mostly = (usual, others) => pick(random() < 0.15 ? others : usual);

const PLAIN = [null, true, 0, -7, 1.5, "", "é\ud800", "$type", 2 ** 53 - 1, 1 - 2 ** 53];
const UNUSUAL = [
  ...[undefined, NaN, Infinity, 2 ** 53, -1e21, 1n, 2n ** 53n, -(10n ** 16n), Symbol("s"), () => 1, Array(2)],
  ...[new Date(0), new Date(NaN), Buffer.from("b"), new Map(), new Error("e"), Object(1), Math, Object.create({})],
  ...[
    { toJSON: () => NaN },
    Object.defineProperty({ a: 1 }, "toJSON", { value: () => 2n }),
    runInNewContext("({a: [1]})"),
  ],
];

function some(depth = 0) {
  if (random() < depth / 4) return mostly(PLAIN, UNUSUAL);
  const items = Array.from({ length: pick([0, 1, 2, 3]) }, () => some(depth + 1));
  if (random() < 0.5) return items;
  const object = Object.fromEntries(items.map((item) => [mostly([..."abc1"], ["$type", "__proto__"]), item]));
  return Object.setPrototypeOf(object, mostly([Object.prototype], [null]));
}

const isObject = (value) => typeof value === "object" && value !== null;
const mapped = (object, how) => Object.entries(object).map(([key, item]) => [key, how(item)]);

function encode(value) {
  if (Array.isArray(value)) return value.map(encode);
  if (!isObject(value) || Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype)) {
    return new Codec().encode(value);
  }
  const entries = mapped(value, encode).filter(([, item]) => item !== undefined);
  return "$type" in value ? { $type: "object", value: entries } : Object.fromEntries(entries);
}

function decode(json) {
  if (!isObject(json)) return json;
  if (Array.isArray(json)) return json.map(decode);
  if (json.$type === "object") return Object.fromEntries(decode(json.value));
  return "$type" in json ? new Codec().decode(json) : Object.fromEntries(mapped(json, decode));
}

function outcome(run) {
  try {
    return run();
  } catch (error) {
    return error.name + error.message.replace(/ in the field ".*"/, "");
  }
}

const containers = (value) => (isObject(value) ? [value, ...Object.values(value).flatMap(containers)] : []);
const shares = (a, b) => containers(a).some((one) => containers(b).includes(one));

test("arguments are converted and rejected as defined, and are copied", () => {
  const codec = new Codec();
  const kinds = new Set();
  for (let i = 0; i < 3000; i++) {
    const value = some();
    const text = outcome(() => encodeData(encode(value)));
    assert.equal(
      outcome(() => encodeData(codec.encode(value))),
      text,
    );
    kinds.add(/^\w+Error/.test(text) ? "rejected" : text.includes('"$type":'));
    if (/^\w+Error/.test(text)) continue;
    const json = parseData(text);
    assert.deepEqual(codec.decode(json), decode(json));
    assert.ok(!shares(codec.encode(value), value) && !shares(codec.decode(json), json));
  }
  assert.equal(kinds.size, 3);
});

test("plain data is written as if each value were checked", () => {
  for (let i = 0; i < 3000; i++) {
    const value = some();
    assert.equal(
      outcome(() => `[${encodeData(value)},1]`),
      outcome(() => encodeData([value, 1n])), // a BigInt needs the replacer
    );
  }
  const cycle = [];
  cycle.push(cycle, cycle);
  assert.throws(() => encodeData(cycle), /circular/);
});

test("a task can change its large argument without changing its job", async () => {
  const clear = new App("tasks").task("clear", (items) => [items.splice(0)[0], currentJob().data.args[0].length]);
  const captured = startCapture();
  try {
    for (const item of [12345, new Date(0)]) assert.deepEqual(await clear.call(Array(1000).fill(item)), [item, 1000]);
  } finally {
    captured.close();
  }
});

test("only an integer that a number cannot hold becomes a BigInt", () => {
  for (const big of [10n ** 15n, 9n * 10n ** 15n, 2n ** 53n - 1n, 2n ** 53n, 10n ** 16n, 10n ** 30n]) {
    for (const n of [big, -big]) assert.equal(parseData(`{"a":${n}}`).a, big < 2n ** 53n ? Number(n) : n);
  }
});
