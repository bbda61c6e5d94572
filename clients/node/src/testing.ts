// SPDX-License-Identifier: Apache-2.0
// A real, temporary node with a gateway, for tests. The programs come from the package drmq-server, or else from the
// PATH.
// If DRMQ_TEST_SERVER has the URL of a running node, that node is emptied and used instead.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import type { Server } from "node:net";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { DrmqError } from "./base/errors.js";
import { Gateway } from "./base/gateway.js";
import { testUrls } from "./jobs/client.js";
import { empty, takeTurn } from "./testing/server.js";
import { Queue } from "./queue.js";

export { type Capture, type CapturedJob, startCapture } from "./testing/capture.js";

const START_MS = 30_000;
// This shell cleans up when its input ends, so also if a signal ends the tests. Each line lists the running programs.
const GUARD = 'trap "" HUP INT TERM; while read -r line; do pids=$line; done; kill -KILL $pids; command -p rm -rf "$0"';
const VARIABLES = [
  "DRMQ_TEST_URL",
  "DRMQ_URL",
  "DRMQ_BROKERS",
  "DRMQ_TOKEN",
  "DRMQ_TOKEN_FILE",
  "DRMQ_USER",
  "DRMQ_PASSWORD_FILE",
];
const open = new Set<TemporaryNode>();
let original: NodeJS.ProcessEnv;

/** Points this process and its children to the newest open node, or restores the environment. */
function redirect(): void {
  const node = [...open].at(-1);
  testUrls.clear();
  for (const { url } of open) testUrls.add(url);
  const values: NodeJS.ProcessEnv = node
    ? { DRMQ_TEST_URL: node.url, DRMQ_URL: node.url, DRMQ_BROKERS: node.brokers }
    : original;
  for (const name of VARIABLES) {
    if (Reflect.deleteProperty(process.env, name) && values[name] !== undefined) process.env[name] = values[name];
  }
}

/** Looks for drmq-server from the working directory and from the main script. */
function locate(program: string): string {
  for (const from of ["package.json", ...process.argv.slice(1, 2)]) {
    try {
      return createRequire(resolve(from)).resolve(`drmq-server/bin/${program}`);
    } catch {
      continue;
    }
  }
  return program;
}

/** A real node with a gateway, for tests. `startNode` returns one. */
class TemporaryNode {
  readonly #server = process.env.DRMQ_TEST_SERVER;
  #turn?: Server;
  #guard?: ChildProcess;
  readonly #directory = mkdtempSync(join(tmpdir(), "drmq-"));
  readonly #children = new Set<ChildProcess>();
  /** The node's address, for the tools. */
  readonly brokers = this.#server
    ? process.env.DRMQ_TEST_BROKERS || `${/\/\/(\[.*\]|[^:/]*)/.exec(this.#server)?.[1]}:9092`
    : `unix:${this.#directory}/socket`;
  /** The gateway's address. */
  url = this.#server || "http://127.0.0.1:0";

  constructor(private readonly options: string[]) {
    process.on("exit", this.#remove);
  }

  /** Returns a queue on this node. */
  queue<Data = unknown, Result = unknown>(name: string): Queue<Data, Result> {
    return new Queue(name, { url: this.url, token: "" });
  }

  /** Simulates a crash of the node and the gateway. */
  async kill(): Promise<void> {
    if (this.#server) throw new DrmqError("A test cannot kill DRMQ_TEST_SERVER");
    for (const child of this.#children) {
      child.ref();
      child.kill("SIGKILL");
      await once(child, "exit");
    }
  }

  /** Starts them again after `kill`, with the same data and addresses. */
  async start(): Promise<void> {
    if (this.#server) {
      if (this.options.length > 0) throw new DrmqError("A test cannot pass options to DRMQ_TEST_SERVER");
      this.#turn = await takeTurn();
      return empty(this.url);
    }
    const address = await this.#spawn("drmqd", [
      "--config=/dev/null",
      `--node=${basename(this.#directory)}`,
      `--data-dir=${this.#directory}/data`,
      "--port=0",
      `--listen=${this.brokers}`,
      "--set=log.segment_size=1M",
      ...this.options,
    ]);
    this.url = `http://${await this.#spawn("drmq-gateway", ["-b", address, "--listen", new URL(this.url).host])}`;
    await new Gateway({ url: this.url }, 1).retry({ method: "GET", path: "/health" }, START_MS);
  }

  /** Stops them, and deletes the data. */
  async close(): Promise<void> {
    if (!this.#server) await this.kill();
    this.#remove();
  }

  readonly #remove = (): void => {
    process.off("exit", this.#remove);
    this.#turn?.close();
    this.#guard?.kill("SIGKILL");
    if (open.delete(this)) redirect();
    for (const child of this.#children) child.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  };

  #tellGuard(): void {
    if (!this.#guard) {
      this.#guard = spawn("/bin/sh", ["-c", GUARD, this.#directory], {
        stdio: ["pipe", "ignore", "ignore"],
        detached: true,
      });
      this.#guard.unref();
      this.#guard.stdin?.on("error", () => {});
    }
    this.#guard.stdin?.write(`${[...this.#children].map((child) => child.pid).join(" ")}\n`);
  }

  async #spawn(program: string, args: string[]): Promise<string> {
    const log = join(this.#directory, `${program}.log`);
    const output = openSync(log, "w");
    const child = spawn(locate(program), args, {
      stdio: ["ignore", output, output],
      env: { PATH: process.env.PATH, XDG_RUNTIME_DIR: this.#directory },
    });
    closeSync(output);
    await once(child, "spawn").catch((cause: unknown) => {
      throw new DrmqError(`Cannot run ${program}. Install drmq-server, add DRMQ to the PATH, or set DRMQ_TEST_SERVER`, {
        cause,
      });
    });
    this.#children.add(child);
    this.#tellGuard();
    child.unref();
    child.on("exit", () => {
      this.#children.delete(child);
      this.#tellGuard();
    });
    for (
      const deadline = performance.now() + START_MS;
      this.#children.has(child) && performance.now() < deadline;
      await sleep(5)
    ) {
      const match = /Listening on (?:http:\/\/)?(127\.0\.0\.1:\d+)\D/.exec(readFileSync(log, "utf8"));
      if (match) return match[1];
    }
    throw new DrmqError(`${program} did not start: ${readFileSync(log, "utf8")}`);
  }
}

export type { TemporaryNode };

/**
 * Starts an empty node, passing `options` to drmqd. Until it is closed, every App uses it, and so does a Queue made at
 * import.
 */
export async function startNode(...options: string[]): Promise<TemporaryNode> {
  const node = new TemporaryNode(options);
  try {
    await node.start();
  } catch (error) {
    await node.close();
    throw error;
  }
  if (open.size === 0) original = { ...process.env };
  open.add(node);
  redirect();
  return node;
}
