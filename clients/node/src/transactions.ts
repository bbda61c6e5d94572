// SPDX-License-Identifier: Apache-2.0
// Runs a statement in the application's transaction. Libraries are recognized by their methods, so none is a dependency.
import type { EventEmitter } from "node:events";

/** A client of the package pg. */
export interface Connection {
  /** Runs an SQL statement with these parameters. */
  query(text: string, values?: unknown[]): Promise<{ rows: Record<string, unknown>[] }>;
}

/** Any object that has methods with these names. */
type Methods<Name extends string> = Record<Name, (...args: never[]) => unknown>;

/** A transaction of Prisma, Drizzle, Kysely, Sequelize or postgres.js, in that order. */
export type Transaction = Methods<"$executeRawUnsafe"> | Methods<"execute" | "rollback"> | Methods<"executeQuery"> | Methods<"afterCommit"> | Methods<"unsafe">;

type Call = (...args: unknown[]) => Promise<Record<string, unknown>[]>;
type PgClient = { connection?: EventEmitter };
type Handle = Record<"$executeRawUnsafe" | "$connect" | "execute" | "rollback" | "executeQuery" | "afterCommit" | "authenticate" | "unsafe" | "savepoint" | "release" | "query", Call> &
  { isTransaction?: boolean; sequelize: { query: Call }; session?: { client?: PgClient }; connection?: PgClient };

export interface Session {
  /** The values are strings, because each library converts arrays and JSON in its own way. */
  execute(sql: string, values: string[]): Promise<unknown>;
  /** The protocol connection of pg, if the library exposes it. */
  wire?: EventEmitter;
  /** For a raw connection, whether the last statement has committed by itself. */
  hasCommitted?(): boolean | Promise<boolean>;
}

const statuses = new WeakMap<EventEmitter, string>();

function pgSession(client: Connection & PgClient): Session {
  const wire = client.connection?.on ? client.connection : undefined;
  if (wire && !statuses.has(wire)) {
    statuses.set(wire, "");
    wire.on("readyForQuery", ({ status }: { status: string }) => statuses.set(wire, status));
  }
  return { execute: (sql, values) => client.query(sql, values), wire, hasCommitted: () => !!wire && statuses.get(wire) === "I" };
}

/** Each query of a pool may use another connection, and so would not be in the caller's transaction. */
function rejectPool(library: string, call: string): never {
  throw new TypeError(`connection must be a transaction of ${library}, not its database client. Pass the one that ${call} provides`);
}

export function sessionOf(connection: Connection | Transaction): Session {
  const handle: Handle = Object(connection);
  const has = (method: keyof Handle) => typeof handle[method] === "function";
  if (has("authenticate")) rejectPool("Sequelize", "sequelize.transaction()");
  // This comes first, because an application's own adapter may also have methods with the names below.
  if (has("query") && !("idleCount" in handle)) return pgSession(connection as Connection);
  if (has("$executeRawUnsafe")) {
    if (has("$connect")) rejectPool("Prisma", "prisma.$transaction(async (tx) => ...)");
    return { execute: (sql, values) => handle.$executeRawUnsafe(sql, ...values) };
  }
  if (has("execute") && handle.session) {
    if (!has("rollback")) rejectPool("Drizzle", "db.transaction()");
    return { execute: (sql, params) => handle.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }), wire: handle.session.client?.connection };
  }
  if (has("executeQuery")) {
    if (!handle.isTransaction) rejectPool("Kysely", "db.transaction().execute()");
    return { execute: (sql, parameters) => handle.executeQuery({ sql, parameters, query: { kind: "RawNode", sqlFragments: [sql], parameters: [] }, queryId: { queryId: "drmq" } }) };
  }
  if (has("afterCommit")) return { execute: (sql, bind) => handle.sequelize.query(sql, { bind, transaction: handle }), wire: handle.connection?.connection };
  if (has("unsafe")) {
    if (!has("savepoint") && !has("release")) rejectPool("postgres.js", "sql.begin()");
    const hasCommitted = async () => !has("savepoint") && (await handle.unsafe("SELECT 1 WHERE pg_current_xact_id_if_assigned() IS NULL")).length > 0;
    return { execute: (sql, values) => handle.unsafe(sql, values), hasCommitted };
  }
  throw new TypeError("connection must be a client of pg, such as that of pool.connect(), or a transaction of Prisma, Drizzle, Kysely, Sequelize or postgres.js");
}
