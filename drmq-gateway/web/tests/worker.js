// SPDX-License-Identifier: Apache-2.0
// Sends jobs and plays their worker, over HTTP.
import assert from "node:assert/strict";
import { eventually } from "./browser.js";

export async function post(path, body, headers) {
  const response = await fetch(`${process.env.url}/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}

export const queue = (topic) => `consumer-groups/workers/topics/${topic}`;
export const job = (task, ...args) => ({ value: JSON.stringify({ task, args }) });
export const times = (n, make) => Array.from({ length: n }, (_, i) => make(i));
export const send = (topic, messages) => post(`topics/${topic}/produce`, messages);

/** Receives `n` jobs, and reports that each took `ms`. The other options go to the ack or, with a reason, to the nack. */
export async function work(topic, n, { ms = 20, origin, ...options } = {}) {
  while (n > 0) {
    const messages = await eventually(async () => {
      const request = { consumer_id: "web-1:4242", max_messages: Math.min(n, 1000), lease_ms: 600_000, wait_ms: 1000 };
      const received = (await post(`${queue(topic)}/receive`, request, { "Drmq-Job-Details": "1" })).messages;
      assert.ok(received.length > 0);
      return received;
    });
    const runs = messages.map(({ value, due_at }) => [JSON.parse(value).task, due_at, null, ms * 1000, ...(origin ? [origin] : [])]);
    await post(`${queue(topic)}/${options.reason ? "nack" : "ack"}`, { leases: messages.map(({ lease }) => lease), runs, ...options });
    n -= messages.length;
  }
}
