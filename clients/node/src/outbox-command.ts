// SPDX-License-Identifier: Apache-2.0
// `drmq-tasks-node --outbox VERB`, and the process in which a worker forwards the outbox.
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { DrmqError } from "./base/errors.js";
import { encode } from "./base/values.js";
import { LOADING, type ProbeAddress, STOPPING, type State, answerProbes, notifySystemd } from "./worker/health.js";
import { CLAIM_MS, Forwarder, LATE_MS, describe, summarize, unicodeEscape } from "./outbox/forwarder.js";
import { type OutboxPool, VERSION } from "./outbox/outbox.js";
import { Database, NOW, SCHEMA } from "./outbox/table.js";
import { SERVICE, findApp } from "./app.js";

const HEALTH_MS = 100;

type Log = (message: string) => void;
export type OutboxOrder = { file: string; verb: string; rows: string[]; health?: ProbeAddress };

export function parseOrder(file: string, verb: string, rows: string[]): OutboxOrder {
  const isValid =
    verb === "retry" || (rows.length > 0 ? verb === "drop" : ["create", "list", "forward"].includes(verb));
  if (!isValid || !rows.every((row) => /^\d+$/.test(row))) {
    throw new TypeError("--outbox takes create, list, forward, retry [ROW...] or drop ROW...");
  }
  return { file, verb, rows };
}

async function listRows(database: Database): Promise<number> {
  const flaw = await database.inspect();
  if (flaw) console.error(flaw);
  const text = describe(await summarize(database));
  if (!text) return Number(!!flaw && database.isCurrent);
  const texts = Object.entries({ queue: 300, error: 1000, data: 100 }).map(
    ([name, n]) => `${database.bytesOf(`left(${name}, ${n})`)} AS ${name}`,
  );
  const rows =
    await database.query(`SELECT seq::text AS number, version, (${NOW} - created_ms)::float8 AS age_ms, due_ms IS NULL AS is_held, ${texts.join()}
    FROM drmq_outbox WHERE error IS NOT NULL OR created_ms <= ${NOW} - ${LATE_MS} ORDER BY due_ms IS NULL DESC, seq LIMIT 100`);
  const lines = rows.map(({ number, version, age_ms, is_held, queue, error, data }) => {
    const reason =
      version === 1 || version === VERSION ? error && String(error) : `The row has the newer format ${version}`;
    const line = encode({
      queue: String(queue),
      state: is_held ? "held" : "waiting",
      age_ms,
      error: reason,
      data: String(data),
    });
    return `{"row":${number},${line.slice(1).replace(/[\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g, unicodeEscape)}\n`;
  });
  await new Promise((done) => process.stdout.write(lines.join(""), done));
  console.error(text);
  return 1;
}

async function changeRows(database: Database, { verb, rows }: OutboxOrder): Promise<number> {
  const action =
    verb === "retry"
      ? "UPDATE drmq_outbox SET due_ms = 0, sent_ms = NULL, error = NULL WHERE due_ms IS NULL"
      : "DELETE FROM drmq_outbox WHERE TRUE";
  const changed = (
    await database.query(`${action} ${rows.length > 0 ? `AND seq ${database.among(rows)}` : ""} RETURNING seq::text`)
  ).map(({ seq }) => BigInt(seq as string));
  console.log(`Rows changed: ${changed.length}`);
  const missing = rows.find((row) => !changed.includes(BigInt(row)));
  if (missing) throw new DrmqError(`The outbox has no ${verb === "retry" ? "held " : ""}row ${missing}`);
  return 0;
}

/** Reports what a migration waits for, like clients/python/drmq/_outbox/waits.py. */
async function reportWaits(pool: OutboxPool, signal: AbortSignal): Promise<void> {
  for (let ms = 2000; ; ms = 30_000) {
    await sleep(ms, undefined, { signal });
    console.error(
      "The migration of the outbox is still running. It waits for older transactions, and inserts continue",
    );
    const connection = await pool.connect();
    const rows = await new Database(connection)
      .query(
        `SELECT format('Process %s (%s) has an open transaction', pid, application_name)
      || coalesce(' since ' || date_trunc('second', xact_start), '') AS line FROM pg_stat_activity
      WHERE datname = current_database() AND (xact_start IS NOT NULL OR coalesce(backend_xmin, backend_xid) IS NOT NULL)
      AND query NOT LIKE '%drmq_outbox_due%' ORDER BY age(coalesce(backend_xmin, backend_xid)) DESC LIMIT 5`,
      )
      .finally(() => connection.release(true));
    for (const { line } of rows) console.error(line);
  }
}

/**
 * Tells the worker whenever the forwarder's problem with the database changes. Problems with the gateway are not sent,
 * because the worker checks the gateway itself.
 */
function tellWorker(forwarder: Forwarder): void {
  let last: string | null | undefined;
  setInterval(() => {
    const outboxProblem = forwarder.databaseProblem ?? null;
    if (outboxProblem !== last) process.send?.({ outboxProblem }, undefined, {}, () => {}); // the worker may have ended
    last = outboxProblem;
  }, HEALTH_MS).unref();
}

/** Returns the exit status. */
export async function runOrder(order: OutboxOrder, log: Log): Promise<number> {
  const stop = new AbortController();
  const onStop = () => {
    stop.abort();
    setTimeout(() => process.exit(0), CLAIM_MS);
  };
  let forwarder: Forwarder | undefined;
  if (order.verb === "forward") {
    process.on("SIGTERM", onStop).on("SIGINT", onStop).on("disconnect", onStop);
    process.stdout.on("error", () => {}); // the application may print after its reader has gone
    const state = (): State =>
      forwarder && !stop.signal.aborted
        ? forwarder.health
        : { problem: stop.signal.aborted ? STOPPING : LOADING, activity: "not forwarding" };
    if (order.health) await answerProbes(order.health, state, log);
    void notifySystemd(state, log);
  }
  const { outbox, client } = findApp(await import(pathToFileURL(order.file).href))?.[SERVICE]() ?? {};
  if (!outbox || !client) throw new DrmqError(`${order.file} exports no App with the option outbox`);
  if (order.verb === "forward") {
    log("Forwarding the outbox");
    forwarder = new Forwarder(outbox, client, log);
    if (process.send) tellWorker(forwarder);
    return forwarder.run(stop.signal).then(() => 0);
  }
  const database = new Database(await outbox.connect());
  if (order.verb !== "create") return order.verb === "list" ? listRows(database) : changeRows(database, order);
  reportWaits(outbox, stop.signal).catch(() => {}); // the migration goes on if there is no second connection
  try {
    for (const statement of SCHEMA) await database.connection.query(statement);
  } finally {
    stop.abort();
  }
  return 0;
}

/** Keeps a forwarder running. It has its own process, so that no handler can block it or kill it. */
export async function superviseForwarder(
  file: string,
  signal: AbortSignal,
  log: Log,
  onHealth: (problem?: string) => void,
): Promise<void> {
  const report = (problem?: string | null) => onHealth(problem ? `The outbox is not forwarded: ${problem}` : undefined);
  report(LOADING);
  while (!signal.aborted) {
    const child = fork(join(__dirname, "command.js"), [file, "--outbox", "forward"], { detached: true });
    child.on(
      "message",
      (message) => "outboxProblem" in Object(message) && child.connected && report(Object(message).outboxProblem),
    );
    const end = () => {
      child.kill();
      setTimeout(() => child.kill("SIGKILL"), CLAIM_MS).unref();
    };
    signal.addEventListener("abort", end);
    const [status, name] = await once(child, "exit").catch((error: unknown) => [error]);
    signal.removeEventListener("abort", end);
    report("Its process has ended");
    if (await sleep(1000, true, { signal }).catch(() => false)) {
      log(`The forwarder of the outbox has ended with ${name ?? status}, and is replaced`);
    }
  }
}
