#!/usr/bin/env node
// SPDX-License-Identifier: Apache-2.0
// drmq-tasks-node, the supervised worker. This process holds the leases, and its children run the tasks.
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { DrmqError, Interrupted } from "./base/errors.js";
import { milliseconds, printable, withoutSecrets } from "./base/values.js";
import { declareSchedules, reconcile } from "./jobs/schedules.js";
import { usableCpus } from "./worker/container.js";
import { LOADING, STOPPING, type State, answerProbes, notifySystemd } from "./worker/health.js";
import { Pool } from "./worker/pool.js";
import { LEASE_RANGE, Worker } from "./worker/worker.js";
import { SERVICE, findApp, selectSources } from "./app.js";
import { parseOrder, runOrder, superviseForwarder } from "./outbox-command.js";

const HELP = `Usage: drmq-tasks-node [OPTION...] FILE

Runs the tasks of the App that FILE exports, in child processes.

  --processes N        the number of children (default: the number of CPUs, or the CPU quota if that is lower)
  --concurrency N      the jobs that each child runs at once (default 1)
  --queues A,B         serve only these queues (default: those of all tasks)
  --max-jobs N         replace a child after this many jobs
  --max-memory SIZE    replace a child that is larger after a job, such as 500M
  --lease TIME         how long the jobs of a dead worker stay leased (default 30s)
  --stop-timeout TIME  after SIGTERM, SIGINT or SIGHUP, wait this long for running jobs (default 25s)
  --prefetch N         the most short jobs to fetch ahead (default 8000)
  --health [HOST:]PORT answer HTTP probes at /live and /ready
  --log-jobs           log each finished job with its duration
  --outbox VERB [ROW]  run no tasks, but create, list or forward the outbox, or retry or drop its rows;
                       list exits with 1 if rows have failed or are late
  --prune-schedules    run no tasks, but declare the App's schedules, and remove those that its code no longer has
  -h, --help           show this help

The gateway is that of the App, or else DRMQ_URL, with DRMQ_TOKEN or DRMQ_TOKEN_FILE, and DRMQ_CA.
Exit status: 0 after a clean stop, 1 for an error, 2 for wrong usage, 3 if running jobs were interrupted.`;

const log = (message: string) =>
  console.error(`${new Date().toISOString().replace("T", " ")} drmq-tasks-node: ${printable(message)}`);

function count(name: string, text: string, low = 1): number {
  if (!/^\d{1,9}$/.test(text) || Number(text) < low) {
    throw new RangeError(`--${name} must be a whole number from ${low}, not "${text}"`);
  }
  return Number(text);
}

function bytes(text: string): number {
  const match = /^([1-9]\d*(?:\.\d+)?)([KMG]?)$/i.exec(text);
  if (!match) throw new RangeError(`--max-memory must be a size such as 500M or 2G, not "${text}"`);
  return Number(match[1]) * 1024 ** ["", "K", "M", "G"].indexOf(match[2].toUpperCase());
}

function address(text: string): { host?: string; port: number } {
  const match = /^(?:(?:\[([\w:.]+)\]|([\w.-]*)):)?(\d{1,5})$/.exec(text);
  if (!match || Number(match[3]) > 65535) {
    throw new RangeError(`--health must be a port or an address such as 127.0.0.1:8081, not "${text}"`);
  }
  return { host: match[1] || match[2] || undefined, port: Number(match[3]) };
}

function parse() {
  const text = { type: "string" } as const;
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      processes: text,
      concurrency: text,
      queues: text,
      "max-jobs": text,
      "max-memory": text,
      lease: text,
      "stop-timeout": text,
      prefetch: text,
      outbox: text,
      health: text,
      "log-jobs": { type: "boolean" },
      "prune-schedules": { type: "boolean" },
      help: { type: "boolean", short: "h" },
    },
  });
  if (values.help) return undefined;
  if (values["prune-schedules"] && (values.queues ?? values.outbox) !== undefined) {
    throw new TypeError("--prune-schedules applies to the whole App, and takes neither --queues nor --outbox");
  }
  const health = values.health === undefined ? undefined : address(values.health);
  if (values.outbox !== undefined && positionals.length > 0) {
    return { ...parseOrder(resolve(positionals[0]), values.outbox, positionals.slice(1)), health };
  }
  if (positionals.length !== 1) throw new TypeError("Name one file that exports an App");
  return {
    file: resolve(positionals[0]),
    queues: values.queues?.split(","),
    processes: count("processes", values.processes ?? String(usableCpus())),
    concurrency: count("concurrency", values.concurrency ?? "1"),
    maxJobs: values["max-jobs"] === undefined ? Infinity : count("max-jobs", values["max-jobs"]),
    maxMemory: values["max-memory"] === undefined ? 0 : bytes(values["max-memory"]),
    lease: milliseconds("--lease", values.lease ?? "30s", ...LEASE_RANGE),
    stopTimeout: milliseconds("--stop-timeout", values["stop-timeout"] ?? "25s"),
    health,
    prunes: !!values["prune-schedules"],
    logsJobs: !!values["log-jobs"],
    prefetch: count("prefetch", values.prefetch ?? "8000", 0),
  };
}

async function supervise({
  lease,
  stopTimeout,
  prefetch,
  health,
  logsJobs,
  ...options
}: Extract<ReturnType<typeof parse>, { lease: number }>): Promise<void> {
  const stop = new AbortController();
  const stopped = new Promise<undefined>((done) => stop.signal.addEventListener("abort", () => done(undefined)));
  let worker: Worker | undefined;
  let outboxProblem: string | undefined;
  const onSignal = () => {
    if (stop.signal.aborted) return worker?.interrupt();
    if (worker) worker.stopSignal = "received";
    stop.abort();
    log(`Stopping. Running jobs have ${stopTimeout / 1000} s to finish, unless a second signal comes`);
  };
  process.on("SIGTERM", onSignal).on("SIGINT", onSignal).on("SIGHUP", onSignal);
  const state = (): State => {
    const { succeeded = 0, failed = 0 } = worker?.ends ?? {};
    const activity = `${worker ? pool.running : 0} running, ${succeeded} succeeded, ${failed} failed`;
    if (stop.signal.aborted || worker?.isStopping) return { problem: STOPPING, activity };
    return { problem: worker ? (worker.outage ?? outboxProblem) : LOADING, activity };
  };
  const isWatched = !!(health || process.env.NOTIFY_SOCKET);
  if (health) await answerProbes(health, state, log);
  void notifySystemd(state, log);
  if (process.pid === 1) {
    log(
      "The worker is process 1, but Node cannot reap the programs that jobs leave behind, " +
        "so they stay as zombies. Start the container with --init, or with init: true in Compose",
    );
  }
  const pool = new Pool({ ...options, log });
  const timer = setInterval(() => pool.sweep(performance.now()), 1000);
  try {
    const manifest = await Promise.race([pool.loaded, stopped]).finally(() => clearInterval(timer));
    if (!manifest) return;
    const sources = selectSources(manifest.sources, options.queues);
    const names = sources.map((source) => source.name).join(", ");
    log(`Running the tasks of ${names} in ${options.processes} ${options.processes === 1 ? "process" : "processes"}`);
    worker = new Worker(manifest.address, sources, pool, { lease, stopTimeout, prefetch, signal: stop.signal, log });
    const onRecovery = declareSchedules(manifest.schedules, manifest.address, sources, stop.signal, log);
    worker.stopSignal = "absent";
    worker.isWatched = isWatched;
    worker.logsJobs = logsJobs;
    worker.onRecovery = onRecovery;
    const forwarding =
      manifest.hasOutbox && superviseForwarder(options.file, stop.signal, log, (problem) => (outboxProblem = problem));
    await worker.run().finally(() => {
      stop.abort();
      return forwarding;
    });
  } finally {
    await pool.close();
  }
}

async function pruneSchedules(file: string): Promise<number> {
  const service = findApp(await import(pathToFileURL(file).href))?.[SERVICE]();
  if (!service?.manifest.schedules.app) {
    throw new DrmqError(`${file} exports no App with a name, which marks its schedules`);
  }
  selectSources(service.manifest.sources); // this fails if the tasks have not been imported
  return (await reconcile(service.manifest.schedules, service.client, true, log)).length > 0 ? 1 : 0;
}

async function main(): Promise<number> {
  process.stderr.on("error", () => {}); // the reader of the log may go away
  let options;
  try {
    options = parse();
  } catch (error) {
    console.error(`drmq-tasks-node: ${printable((error as Error).message)}. See --help`);
    return 2;
  }
  // The application's pool would keep the process running.
  if (options && "verb" in options) {
    process.exit(
      await runOrder(options, log).catch((error: unknown) => {
        log(withoutSecrets(`${error}`));
        return 1;
      }),
    );
  }
  if (options?.prunes) {
    process.exit(
      await pruneSchedules(options.file).catch((error: unknown) => {
        log(`Cannot prune the schedules: ${error}`);
        return 1;
      }),
    );
  }
  try {
    if (options) await supervise(options);
    else console.log(HELP);
    return 0;
  } catch (error) {
    log((error as Error).message);
    return error instanceof Interrupted ? 3 : 1;
  }
}

void main().then((status) => (process.exitCode = status));
