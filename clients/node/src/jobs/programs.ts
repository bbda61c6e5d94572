// SPDX-License-Identifier: Apache-2.0
// A service manager or a terminal can send a stop signal to all processes at once. A job that fails because it lost a
// program in this way keeps its attempt. Any other failure during a stop is the handler's own.
import type { ChildProcess } from "node:child_process";
import { channel } from "node:diagnostics_channel";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

export const STOP_SIGNALS = ["SIGTERM", "SIGINT", "SIGHUP"];
// A shell reports these for the signals.
const STOP_STATUSES = [143, 130, 129];
// For a handler to fail after its program has ended.
const BLAME_MS = 5000;
// Node can report the end of a program before the signal that was sent to both.
const LATE_SIGNAL_MS = 200;

const spawned = channel("child_process");
let isWatching = false;
let signals = 0;
let stoppedAt = -Infinity;
let failedAt = -Infinity;
let lateSignal: Promise<void> | undefined;

/** To keep frequent failures fast, the next wait begins only after a pause. */
function onProgramFailed(): void {
  if (performance.now() < failedAt + BLAME_MS) return;
  failedAt = performance.now();
  const before = signals;
  lateSignal = sleep(LATE_SIGNAL_MS)
    .then(() => nextTurn())
    .then(() => {
      if (signals > before) stoppedAt = performance.now();
    });
}

/** Await it before calling isFromStop(). */
export const signalsAreKnown = () => lateSignal;

export const isStop = (status: unknown, signal: unknown) =>
  STOP_SIGNALS.includes(signal as string) || STOP_STATUSES.includes(status as number);

export function watchPrograms(): void {
  if (isWatching) return;
  isWatching = true;
  spawned.subscribe((message) => {
    const program = (message as { process: ChildProcess }).process;
    const before = signals;
    program.once("exit", (status, signal) => {
      if (signals > before || (!program.killed && isStop(status, signal))) stoppedAt = performance.now();
      else if (status && process.listeners("SIGTERM").includes(onSignalToAll)) onProgramFailed();
    });
  });
}

/** A child of drmq-tasks-node gets a stop signal only if its programs get it too. They may end with any status. */
export function onSignalToAll(): void {
  signals++;
}

/** Whether the error seems to come from a program that a stop signal has ended. Those of execSync() have its status. */
export function isFromStop(error: unknown): boolean {
  for (let depth = 0; error && depth < 10; depth++) {
    const { status, signal, killed, code, cause } = Object(error);
    if (isStop(status, signal) && !killed && code !== "ETIMEDOUT") return true;
    error = cause;
  }
  return performance.now() < stoppedAt + BLAME_MS;
}
