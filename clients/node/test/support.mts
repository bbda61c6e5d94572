// SPDX-License-Identifier: Apache-2.0
// What the tests of tasks and workers share. Importing it starts their node.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { startNode } from "drmq/testing";

export const node = await startNode("--set=limits.dedup_ids=1000");
export const keep = { keepResult: "1h" };
const seconds = 120 * Number(process.env.DRMQ_TIME_FACTOR ?? 1);
export const wait = { timeout: `${seconds}s` };
export const range = (length: number) => Array.from({ length }, (_, i) => i);
export const tool = async (name: string, args: string) =>
  (await promisify(execFile)(name, args.split(" "), { maxBuffer: 1 << 26 })).stdout;
export const lines = (file: string) => (existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : []);
export const results = <T,>(jobs: { result(options: typeof wait): Promise<T> }[]) =>
  Promise.all(jobs.map((job) => job.result(wait)));

/** CI may repeat a test that fails with an error of this name. */
const timeout = (message: string) => Object.assign(new Error(message), { name: "TimeoutError" });

export async function until(isMet: () => unknown): Promise<void> {
  for (const deadline = performance.now() + seconds * 1000; !(await isMet()); await sleep(30)) {
    if (performance.now() > deadline) throw timeout(`Never: ${isMet}`);
  }
}

/** Fails the next attempt of each job, as a worker does that is killed after fetching them. */
export async function crash(queue: string, count: number): Promise<void> {
  const post = (route: string, body: object) =>
    fetch(`${node.url}/consumer-groups/workers/topics/${queue}/${route}`, {
      method: "POST",
      body: JSON.stringify(body),
    });
  const leases: string[] = [];
  await until(async () => {
    const { messages } = (await (await post("receive", { max_messages: count, lease_ms: 600_000 })).json()) as {
      messages: { lease: string }[];
    };
    return leases.push(...messages.map((message) => message.lease)) === count;
  });
  assert.ok((await post("nack", { leases, crashed: true, delay_ms: 0 })).ok);
}

export function hasEnded(pid: number | string): boolean {
  try {
    return / Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return true;
  }
}

/** Runs a program until it ends, or the test does. */
export function start(t: TestContext, command: string, args: string[], env = {}) {
  const child = spawn(command, args, { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "pipe"] });
  const program = {
    log: "",
    status: once(child, "close").then(([status, signal]) => status ?? signal),
    says: (pattern: RegExp) =>
      until(() => pattern.test(program.log)).catch(() => Promise.reject(timeout(`No ${pattern} in: ${program.log}`))),
    stop: (signal: NodeJS.Signals = "SIGTERM") => (child.kill(signal), program.status),
  };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (program.log += chunk));
  t.after(() => program.stop("SIGKILL"));
  return program;
}

export const COMMAND = "node_modules/.bin/drmq-tasks-node";
export const supervise = (t: TestContext, args: string, env = {}) =>
  start(t, COMMAND, ["app.mjs", "--processes=1", ...args.split(" ")], env);

/** A proxy of the node's gateway. `divert` can change each request, and `edit` its response. */
export async function proxy(
  t: TestContext,
  edit = (path: string, request: string, response: string): string | Promise<string> | { status: number } => response,
  divert = (path: string, request: string) => [path, request],
) {
  const server = http.createServer(async (request, response) => {
    const [path, body] = divert(request.url ?? "", await text(request).catch(() => ""));
    const headers = { ...request.headers, "content-length": Buffer.byteLength(body) };
    const inner = http.request(node.url + path, { method: request.method, headers, agent: false }, async (reply) => {
      const original = await text(reply).catch(() => "");
      const edited = await edit(request.url ?? "", body, original);
      if (typeof edited === "string") response.writeHead(reply.statusCode ?? 0).end(edited);
      else response.writeHead(edited.status).end();
    });
    inner.on("error", () => response.destroy()).end(body);
    response.on("close", () => inner.destroy());
  });
  const close = () => (server.close(), server.closeAllConnections());
  t.after(close);
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, close };
}
