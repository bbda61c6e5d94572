// SPDX-License-Identifier: Apache-2.0
// The hooks around each job, and those for the start and the end of a process.
import { AsyncResource } from "node:async_hooks";
import { inspect } from "node:util";
import { DrmqError } from "../base/errors.js";
import type { TaskJob } from "./job.js";

/** It must call `run` once, which runs the later hooks and the handler. */
export type AroundJob = (job: TaskJob, run: () => Promise<unknown>) => unknown;

/** Runs `run` in a new async scope, so that a store that a hook sets with enterWith() does not reach later jobs. */
export const inOwnScope = <T>(run: () => T): T => new AsyncResource("drmq.job").runInAsyncScope(run);

/** Returns the handler's result. A hook can replace the handler's error, but cannot suppress it. */
export async function runAround([hook, ...rest]: AroundJob[], job: TaskJob, handler: () => unknown): Promise<unknown> {
  if (!hook) return handler();
  let running: Promise<unknown> | undefined;
  let hasReturned = false;
  try {
    await hook(job, () => {
      if (running || hasReturned) {
        return Promise.reject(new DrmqError("An aroundJob hook can call run() only once, and only before it returns"));
      }
      running = runAround(rest, job, handler);
      running.catch(() => {}); // it is awaited below
      return running;
    });
  } finally {
    hasReturned = true;
    await running?.catch(() => {}); // the next attempt must not overlap this one
  }
  if (!running) throw new DrmqError("An aroundJob hook has returned without calling run()");
  return running;
}

export class ProcessHooks {
  readonly onStart: (() => unknown)[] = [];
  readonly onStop: (() => unknown)[] = [];

  async start(): Promise<void> {
    for (const hook of this.onStart) await hook();
  }

  async stop(log: (message: string) => void): Promise<void> {
    for (const hook of this.onStop.toReversed()) {
      await Promise.try(hook).catch((error: unknown) => log(`An onProcessStop hook failed: ${inspect(error)}`));
    }
  }
}
