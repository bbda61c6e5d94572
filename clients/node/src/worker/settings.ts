// SPDX-License-Identifier: Apache-2.0
// Warns of the settings that the cluster has stored for a worker's group, if they differ from its code.
import { setTimeout as sleep } from "node:timers/promises";
import { GatewayError } from "../base/errors.js";
import { type Address, Gateway } from "../base/gateway.js";
import type { Source } from "./worker.js";

const CHECK_MS = 60_000;

type Limited = { rate: unknown; concurrency: unknown; set_by: Record<string, string> };
type Settings = Limited & {
  group: string;
  max_attempts: number;
  per_key: unknown;
  queues?: (Limited & { topic: string })[];
};

function* ofAttempts({ group, max_attempts: stored, set_by }: Settings, sources: Source[]): Generator<string> {
  const wanted = Math.max(...sources.map((source) => source.attempts ?? 0));
  if (set_by.max_attempts !== "administrator" || !stored || !wanted) return;
  // Tasks count their own attempts, so only a lower limit affects them.
  const matters = sources[0].taskAttempts ? stored < wanted : stored !== wanted;
  if (matters) {
    yield `The option attempts is overridden: drmqctl groups alter has set it to ${stored} for group ${group}`;
  }
}

function* ofGroup(settings: Settings): Generator<string> {
  for (const name of ["rate", "concurrency", "per_key"] as const) {
    if ((settings[name] ?? "none") === "none") continue;
    const isByWorker = settings.set_by[name] === "worker";
    // The libraries have no option for a limit per key, so an administrator's is expected.
    if (!isByWorker && name === "per_key") continue;
    const option = name.replace("_", "-");
    const author = isByWorker ? "another worker" : "an administrator";
    yield (
      `All queues of group ${settings.group} have the limit --${option}=${settings[name]}, ` +
      `which ${author} has set. To remove it, run: drmqctl groups alter ${settings.group} --${option}=default`
    );
  }
}

function* ofQueue({ queues = [] }: Settings, { name: queue, limits }: Source): Generator<string> {
  const stored = queues.find(({ topic }) => topic === queue);
  if (!stored) return;
  for (const name of ["rate", "concurrency"] as const) {
    const isInCode = `queue_${name}` in limits;
    const fact = `Queue ${queue} has the ${name} ${stored[name]}`;
    if (isInCode && stored.set_by[name] === "administrator") {
      yield `${fact}, because drmqctl groups alter overrides the code`;
    } else if (!isInCode && stored.set_by[name] === "worker") {
      yield `${fact}, which another or an earlier worker has set. To remove it, pass 0`;
    }
  }
}

/** Logs each difference once. It ends if the worker may not read the settings, and rejects when `signal` aborts. */
export async function watchSettings(
  address: Address,
  sources: Source[],
  signal: AbortSignal,
  log: (text: string) => void,
): Promise<void> {
  const gateway = new Gateway(address, 1);
  const path = sources[0].path.replace(/topics\/[^/]*$/, "settings");
  let known: string[] = [];
  for (;;) {
    try {
      const settings = await gateway.once<Settings>({ method: "GET", path, timeout: 5000, signal });
      const texts = [
        ...ofAttempts(settings, sources),
        ...ofGroup(settings),
        ...sources.flatMap((source) => [...ofQueue(settings, source)]),
      ];
      for (const text of texts) if (!known.includes(text)) log(text);
      known = texts;
    } catch (error) {
      if (error instanceof GatewayError && error.status === 403) return;
    }
    await sleep(CHECK_MS, undefined, { signal, ref: false });
  }
}
