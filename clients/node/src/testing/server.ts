// SPDX-License-Identifier: Apache-2.0
// Lends a node that is already running, such as a container, to one test at a time. Python's _test_server.py does the
// same.
import { once } from "node:events";
import { type Server, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { DrmqError, ignoring } from "../base/errors.js";
import { Gateway } from "../base/gateway.js";
import { testServer } from "../jobs/client.js";

/** This topic marks a node whose data belongs to tests. Only an empty node gets it. */
const MARK = "drmq-test-server";
/** Tests in all processes take turns by listening on this port, which is free again even after a crash. */
const LOCK_PORT = 23817;
const LOCK_MS = 600_000;
const REQUEST_MS = 30_000;
let lock: Server | undefined;

export async function takeTurn(): Promise<Server> {
  if (lock?.listening) throw new DrmqError("DRMQ_TEST_SERVER is a single node, and this process is already using it");
  for (const deadline = performance.now() + LOCK_MS; ; await sleep(50)) {
    const server = createServer((socket) => socket.destroy()).unref();
    try {
      await once(server.listen({ host: "127.0.0.1", port: LOCK_PORT, exclusive: true }), "listening");
      return (lock = server);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code !== "EADDRINUSE" || performance.now() > deadline) {
        throw new DrmqError(`Cannot take port ${LOCK_PORT}, by which tests share DRMQ_TEST_SERVER`, { cause });
      }
    }
  }
}

export async function empty(url: string): Promise<void> {
  const gateway = new Gateway({ url }, 1);
  const names = async (path: string, field: string, key: string) => {
    const reply = await gateway.retry<Record<string, Record<string, string>[]>>({ method: "GET", path }, REQUEST_MS);
    return new Set(reply[field].map((item) => item[key]));
  };
  const remove = async (path: string, all: Set<string>) => {
    for (const name of all) {
      await gateway
        .retry({ method: "DELETE", path: `${path}/${encodeURIComponent(name)}` }, REQUEST_MS)
        .catch(ignoring(404));
    }
  };

  const topics = await names("/topics", "topics", "name");
  if (!topics.delete(MARK)) {
    if (topics.size > 0) {
      throw new DrmqError(`Tests would delete the topics of DRMQ_TEST_SERVER, ${url}. Start an empty node for them`);
    }
    await gateway.once({ method: "POST", path: `/topics/${MARK}`, body: '{"num_partitions":1}' });
  }
  const groups = await names("/consumer-groups", "groups", "group");
  await remove("/schedules", await names("/schedules", "schedules", "name"));
  // Steps go first, because deleting their queue would send them.
  await remove("/topics", new Set([...topics].filter((name) => name.startsWith("drmq-steps."))));
  // A group can be deleted only without members, and those go with its topics.
  await remove("/topics", topics);
  await remove("/consumer-groups", groups);
  testServer.emptied++;
}
