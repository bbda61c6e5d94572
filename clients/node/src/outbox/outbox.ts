// SPDX-License-Identifier: Apache-2.0
// The sender's side of the outbox, which holds the jobs of a transaction until a worker forwards them.
// docs/outbox.md describes the table.
import { randomUUID } from "node:crypto";
import type { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { DrmqError } from "../base/errors.js";
import { encode, withoutSecrets } from "../base/values.js";
import { type NewMessage, capturing } from "../jobs/client.js";
import { type Connection, type Transaction, hasCommitted, sessionOf } from "./transactions.js";

const ID_BYTES_MAX = 255;
const READ_MS = 5000;
// Only a row that replaces a job is written with this version, because forwarders of version 1 could lose or reorder
// such rows.
export const VERSION = 2;
export const JOB_BYTES_MAX = 8 << 20; // of a row's data and options
export const WAKE_MS = 10; // the least time between two notifications of a process
export const NAME_RULE = "A queue's name must have 1 to 249 letters, digits and characters of ._-";
export const isQueueName = (name: string) => /^[\w.-]{1,249}$/.test(name) && !/^\.\.?$/.test(name);

export type { Connection };

/** A Pool of the package pg. A forwarder keeps one of its clients. */
export interface OutboxPool {
  /** Takes a client from the pool. */
  connect(): Promise<
    Connection & {
      on(event: "notification" | "error", listener: (message: unknown) => void): unknown;
      release(destroy: boolean): void;
    }
  >;
}

/** The gateway would reject these options only after the transaction has committed. */
function check({ dedup_id: id, priority, ttl_ms, expires_at_ms }: NewMessage, untilFinished?: boolean): void {
  const text = String(id ?? "none");
  if (!text || Buffer.byteLength(text) > ID_BYTES_MAX || text.includes("\0")) {
    throw new RangeError(`An id must have 1 to ${ID_BYTES_MAX} bytes, without NUL`);
  }
  if (!/^[0-3]$/.test(String(priority ?? 0))) throw new RangeError(`priority must be 0, 1, 2 or 3, not ${priority}`);
  if (untilFinished && (ttl_ms ?? expires_at_ms) !== undefined) {
    throw new TypeError("untilFinished cannot be combined with expires");
  }
}

/** Without a listener for errors, a connection that breaks would end the application's process. */
async function queryPool(pool: OutboxPool, text: string, values?: unknown[]): ReturnType<Connection["query"]> {
  const connection = await pool.connect();
  const ignore = () => {};
  connection.on("error", ignore);
  return connection.query(text, values).finally(() => {
    connection.release(false);
    (connection as Partial<Pick<EventEmitter, "off">>).off?.("error", ignore);
  });
}

/**
 * Whether the row has committed and is still in the outbox. It throws if the sender lacks the right to read the table,
 * or if the pool has no free client in time, as when the sender itself holds them all.
 */
export async function hasRow(pool: OutboxPool, id: string): Promise<boolean> {
  if (capturing.recordRows) return false;
  const read = async () => (await queryPool(pool, "SELECT 1 FROM drmq_outbox WHERE id = $1", [id])).rows.length > 0;
  const timeout = sleep(READ_MS, undefined, { ref: false }).then(() =>
    Promise.reject(new Error("The pool has not answered in time")),
  );
  return Promise.race([read(), timeout]).catch((error: unknown) => {
    throw new DrmqError(
      "Cannot read the outbox, so this job cannot be told from an earlier one with the same id. " +
        `The App's pool needs a free client, and SELECT on drmq_outbox. ${withoutSecrets(String(error))}`,
    );
  });
}

const watched = new WeakSet<object>();
let nextWake = 0;
const warned = new WeakSet<OutboxPool>();

/**
 * Notifies the forwarder after the client's transaction has ended. A NOTIFY inside the transaction would make
 * PostgreSQL serialize the commits of all senders.
 */
function wakeAfter(wire: EventEmitter | undefined, pool: OutboxPool, queue: string): void {
  if (!wire?.on || watched.has(wire)) return;
  const onReady = ({ status }: { status: string }) => {
    if (status !== "I") return;
    wire.off("readyForQuery", onReady);
    watched.delete(wire);
    // The application may need the pool's clients, or be about to end it. The forwarder also polls.
    setImmediate(() => {
      if (performance.now() < nextWake || !(pool as { idleCount?: number }).idleCount) return;
      nextWake = performance.now() + WAKE_MS;
      queryPool(pool, `NOTIFY drmq_outbox, '${queue}'`).catch(() => {});
    });
  };
  watched.add(wire);
  wire.on("readyForQuery", onReady);
}

const arrayLiteral = (items: string[]) => `{${items.map((item) => `"${item.replace(/["\\]/g, "\\$&")}"`).join()}}`;

/** Returns the ids of the rows. */
export async function insertRows(
  connection: Connection | Transaction,
  pool: OutboxPool,
  queue: string,
  messages: NewMessage[],
  untilFinished?: boolean,
): Promise<string[]> {
  if (!isQueueName(queue)) throw new RangeError(`${NAME_RULE}, unlike ${encode(queue)}`);
  const options = messages.map((message) =>
    encode({ ...message, value: undefined, dedup_until: untilFinished ? "finished" : undefined }),
  );
  for (const [i, message] of messages.entries()) {
    check(message, untilFinished);
    const size = Buffer.byteLength(message.value) + Buffer.byteLength(options[i]);
    if (size > JOB_BYTES_MAX) throw new RangeError(`The job has ${size} bytes, and the limit is ${JOB_BYTES_MAX}`);
  }
  const ids = messages.map(() => randomUUID());
  if (capturing.recordRows) {
    capturing.recordRows(
      queue,
      untilFinished ? messages.map((message) => ({ ...message, dedup_until: "finished" })) : messages,
      ids,
    );
    return ids;
  }
  const session = sessionOf(connection);
  wakeAfter(session.wire, pool, queue);
  // `version` is named only if it is needed, because a role may have the INSERT privilege only on the other columns.
  const [column, version] = messages[0]?.replace ? ["version, ", `${VERSION}, `] : ["", ""];
  await session.execute(
    `INSERT INTO drmq_outbox (${column}queue, id, data, options) SELECT ${version}$1::text, * FROM unnest($2::text::text[], $3::text::text[], $4::text::json[])`,
    [queue, ...[ids, messages.map((message) => message.value), options].map(arrayLiteral)],
  );
  if (ids.length > 0 && !warned.has(pool) && (await hasCommitted(session)) && !warned.has(pool)) {
    warned.add(pool);
    process.emitWarning(
      `A job for queue ${queue} was sent on a connection outside a transaction, ` +
        "so no rollback can undo it. Pass the transaction itself, or run BEGIN first",
    );
  }
  return ids;
}
