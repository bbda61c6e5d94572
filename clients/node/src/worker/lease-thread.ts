// SPDX-License-Identifier: Apache-2.0
// Runs a LeaseKeeper in another thread, so that handlers that block the event loop do not cost any job its lease.
import { once } from "node:events";
import { join } from "node:path";
import { Worker as Thread, parentPort, workerData } from "node:worker_threads";
import { GatewayError } from "../base/errors.js";
import { type Keeper, type KeeperEvent, type KeeperOptions, LeaseKeeper } from "./leases.js";

type Reply = {
  call?: number;
  value?: unknown;
  error?: Pick<GatewayError, "message" | "status" | "problem" | "retriable">;
};

export async function keeperInThread(options: KeeperOptions, notify: (event: KeeperEvent) => void): Promise<Keeper> {
  // A bundler does not copy this file, and __filename would then be the whole application.
  const thread = new Thread(join(__dirname, "lease-thread.js"), { workerData: { drmqKeeper: options }, execArgv: [] });
  const pending = new Map<number, (reply: Reply) => void>();
  let calls = 0;
  await once(thread, "message"); // a later error of the thread ends the process
  thread.on("message", (reply: Reply) =>
    reply.call ? pending.get(reply.call)?.(reply) : notify(reply.value as KeeperEvent),
  );
  const tell =
    (method: keyof Keeper) =>
    (...args: unknown[]) =>
      thread.postMessage([0, method, args]);
  const ask =
    (method: keyof Keeper) =>
    async (...args: unknown[]) => {
      const call = ++calls;
      thread.postMessage([call, method, args]);
      const { value, error } = await new Promise<Reply>((resolve) => pending.set(call, resolve));
      pending.delete(call);
      if (error) throw Object.assign(new GatewayError(error.message), error);
      return value as never;
    };
  const close = () => void thread.terminate();
  return {
    receive: ask("receive"),
    settle: ask("settle"),
    cancel: tell("cancel"),
    drop: tell("drop"),
    progress: tell("progress"),
    beat: tell("beat"),
    close,
  };
}

if (workerData?.drmqKeeper) {
  const keeper = new LeaseKeeper(workerData.drmqKeeper, (value) => parentPort?.postMessage({ value }));
  parentPort
    ?.on("message", async ([call, method, args]: [number, keyof Keeper, never[]]) => {
      try {
        const value = await (keeper[method] as (...args: never[]) => unknown)(...args);
        if (call) parentPort?.postMessage({ call, value });
      } catch (error) {
        const { message, status = 0, problem = {}, retriable = false } = error as Error & Partial<GatewayError>;
        parentPort?.postMessage({ call, error: { message, status, problem, retriable } });
      }
    })
    .postMessage("ready");
}
