// SPDX-License-Identifier: Apache-2.0
// Reports the state of drmq-tasks-node to systemd and to HTTP probes. _worker/health.py does the same for Python.
//
// A worker is alive while its event loop runs, however long its jobs take and wherever its broker is.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

export const LOADING = "Loading the app";
export const STOPPING = "Stopping";
const STATUS_MS = 2000;
const REQUEST_MS = 5000;
const CONNECTIONS_MAX = 32;

/** `problem` says why the worker is not ready. It names no address or queue, because probes need no login. */
export type State = { problem?: string; activity: string };
export type ProbeAddress = { host?: string; port: number };
type Log = (message: string) => void;

const statusOf = ({ problem = "Ready", activity }: State) => `${problem}; ${activity}`;

export async function answerProbes(address: ProbeAddress, state: () => State, log: Log): Promise<void> {
  const server = createServer((request, response) => {
    const path = request.url?.split("?")[0];
    const now = state();
    const status = path === "/live" ? 200 : path !== "/ready" ? 404 : now.problem ? 503 : 200;
    response
      .writeHead(status, { "Content-Type": "text/plain", Connection: "close" })
      .end(`${status === 404 ? "Use /live or /ready" : statusOf(now)}\n`);
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.on("connection", (socket) => setTimeout(socket.unref().destroy.bind(socket), REQUEST_MS).unref());
  await once(server.listen(address).unref(), "listening").catch((error: Error) => {
    throw new Error(`Cannot listen for probes: ${error.message}`);
  });
  server.on("error", (error) => log(`Cannot answer a probe: ${error.message}`));
  log(`Answering probes on port ${(server.address() as AddressInfo).port}`);
}

/** Runs until the process ends. Node has no Unix datagram sockets, so it uses systemd-notify. */
export async function notifySystemd(state: () => State, log: Log): Promise<void> {
  const env = { ...process.env };
  // Tasks must not inherit these. WATCHDOG_PID is ignored, because it may name a wrapper such as npx.
  for (const name of ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"]) Reflect.deleteProperty(process.env, name);
  const watchdogMs = Number(env.WATCHDOG_USEC) / 3000 || Infinity;
  let last = state();
  let sentAt = -Infinity;
  let hasFailed = false;
  let hasWarned = false;
  while (env.NOTIFY_SOCKET) {
    const now = state();
    const interval = Math.min(watchdogMs, hasFailed || statusOf(now) !== statusOf(last) ? STATUS_MS : Infinity);
    if (now.problem !== last.problem || performance.now() - sentAt >= interval) {
      last = now;
      sentAt = performance.now();
      // The unit has started once the app is loaded, so that an absent broker does not hold up a boot.
      const phase = now.problem === LOADING ? [] : [now.problem === STOPPING ? "STOPPING=1" : "READY=1"];
      const words = [...phase, "WATCHDOG=1", `STATUS=${statusOf(now)}`];
      const error = await new Promise((done) =>
        execFile("systemd-notify", words, { env, timeout: REQUEST_MS }, done),
      ).catch(String);
      hasFailed = !!error;
      if (hasFailed && !hasWarned) log(`Cannot notify systemd: ${error}`);
      hasWarned ||= hasFailed;
    }
    await sleep(100, undefined, { ref: false });
  }
}
