// SPDX-License-Identifier: Apache-2.0
// Runs a statement in the application's transaction. Libraries are recognized by their methods, so none is a
// dependency.
import type { EventEmitter } from "node:events";
import { inspect } from "node:util";

/** A client of the package pg, or a transaction of TypeORM or pg-promise. */
export interface Connection {
  /** Runs an SQL statement with these parameters. */
  query(text: string, values?: unknown[]): Promise<{ rows: Record<string, unknown>[] }>;
}

/** Any object that has methods with these names. */
type Methods<Name extends string> = Record<Name, (...args: never[]) => unknown>;

/** A transaction of Prisma 7, Prisma 8, Drizzle, Kysely, Sequelize or postgres.js, in that order. */
export type Transaction =
  | Methods<"$executeRawUnsafe">
  | Methods<"execute" | "toSql">
  | Methods<"execute" | "rollback">
  | Methods<"executeQuery">
  | Methods<"afterCommit">
  | Methods<"unsafe">;

type Call = (...args: unknown[]) => Promise<Record<string, unknown>[]>;
type Template = (texts: string[], ...values: string[]) => { affectedCount(): { build(): unknown } };
type PgClient = { connection?: EventEmitter };
type Handle = Record<
  | "$executeRawUnsafe"
  | "$connect"
  | "execute"
  | "rollback"
  | "executeQuery"
  | "afterCommit"
  | "authenticate"
  | "unsafe"
  | "savepoint"
  | "release"
  | "query"
  | "toSql"
  | "close"
  | "executePrepared",
  Call
> & {
  raw?: { sql?: Template };
  isTransaction?: boolean;
  "@instanceof"?: symbol;
  manager?: Handle;
  queryRunner?: object;
  sequelize: { query: Call };
  session?: { client?: PgClient };
  connection?: PgClient;
};

export interface Session {
  /** The values are strings, because each library converts arrays and JSON in its own way. */
  execute(sql: string, values: string[]): Promise<unknown>;
  /** The protocol connection of pg, if the library exposes it. */
  wire?: EventEmitter;
  /**
   * Whether the session can also run statements outside a transaction, where they commit at once. Other sessions reject
   * a statement once their transaction has ended.
   */
  canAutocommit?: boolean;
}

const statuses = new WeakMap<EventEmitter, string>();

/** Starts to follow the state of the client's transaction. */
function wireOf(client?: PgClient): EventEmitter | undefined {
  const wire = client?.connection?.on ? client.connection : undefined;
  if (wire && !statuses.has(wire)) {
    statuses.set(wire, "");
    wire.on("readyForQuery", ({ status }: { status: string }) => statuses.set(wire, status));
  }
  return wire;
}

async function isAborted(execute: Session["execute"]): Promise<boolean> {
  try {
    await execute("SELECT 1", []);
    return false;
  } catch (error) {
    return /25P02|current transaction is aborted/.test(inspect(error));
  }
}

/**
 * Whether the insert that the session has just run was outside a transaction, and so has committed. Inside one, the
 * insert would have made PostgreSQL assign a transaction id.
 */
export async function hasCommitted({ execute, wire, canAutocommit }: Session): Promise<boolean> {
  if (!canAutocommit) return false;
  if (wire && statuses.get(wire)) return statuses.get(wire) === "I";
  try {
    const result = Object(await execute("SELECT 1 AS committed WHERE pg_current_xact_id_if_assigned() IS NULL", []));
    return result.affectedRows > 0 || [result.rows ?? result].flat(2).some((row) => row?.committed);
  } catch (error) {
    // If the failed query has aborted a transaction, the send must fail, because the caller's COMMIT would roll back
    // without an error. Otherwise the row is stored, so the send must succeed.
    if (await isAborted(execute)) throw error;
    return true;
  }
}

/** Each query of a pool may use another connection, and so would not be in the caller's transaction. */
function rejectPool(library: string, call: string): never {
  throw new TypeError(
    `connection must be a transaction of ${library}, not its database client. Pass the one that ${call} provides`,
  );
}

export function sessionOf(connection: Connection | Transaction): Session {
  const handle: Handle = Object(connection);
  const has = (method: keyof Handle) => typeof handle[method] === "function";
  if (has("authenticate")) rejectPool("Sequelize", "sequelize.transaction()");
  if ("$pool" in handle && has("query")) rejectPool("pg-promise", "db.tx()");
  // In TypeORM, a DataSource, a repository and a query runner each have an EntityManager. A manager without a query
  // runner uses the pool, and so is not in a transaction.
  const manager = handle.manager ?? handle;
  if (manager["@instanceof"] === Symbol.for("EntityManager") && !manager.queryRunner) {
    rejectPool("TypeORM", "dataSource.transaction()");
  }
  const template = has("toSql") && has("execute") && handle.raw?.sql;
  if (has("close") && (template || has("executePrepared"))) rejectPool("Prisma", "db.transaction(async (tx) => ...)");
  // Each statement uses its parameters once, and in order.
  if (template) {
    return {
      execute: (sql, values) =>
        handle.execute(
          template(sql.split(/\$\d+/), ...values)
            .affectedCount()
            .build(),
        ),
      canAutocommit: true,
    };
  }
  // This comes before the rest, because an application's own adapter may also have methods with the names below.
  if (has("query") && !("idleCount" in handle)) {
    return {
      execute: (sql, values) => handle.query(sql, values),
      wire: wireOf(handle as PgClient),
      canAutocommit: true,
    };
  }
  if (has("$executeRawUnsafe")) {
    if (has("$connect")) rejectPool("Prisma", "prisma.$transaction(async (tx) => ...)");
    return { execute: (sql, values) => handle.$executeRawUnsafe(sql, ...values) };
  }
  if (has("execute") && handle.session) {
    if (!has("rollback")) rejectPool("Drizzle", "db.transaction()");
    const wire = wireOf(handle.session.client);
    return {
      execute: (sql, params) => handle.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
      wire,
      canAutocommit: !!wire,
    };
  }
  if (has("executeQuery")) {
    if (!handle.isTransaction) rejectPool("Kysely", "db.transaction().execute()");
    return {
      execute: (sql, parameters) =>
        handle.executeQuery({
          sql,
          parameters,
          query: { kind: "RawNode", sqlFragments: [sql], parameters: [] },
          queryId: { queryId: "drmq" },
        }),
    };
  }
  if (has("afterCommit")) {
    return {
      execute: (sql, bind) => handle.sequelize.query(sql, { bind, transaction: handle }),
      wire: handle.connection?.connection,
    };
  }
  if (has("unsafe")) {
    if (!has("savepoint") && !has("release")) rejectPool("postgres.js", "sql.begin()");
    return { execute: (sql, values) => handle.unsafe(sql, values), canAutocommit: !has("savepoint") };
  }
  throw new TypeError(
    "connection must be a client of pg, such as that of pool.connect(), " +
      "or a transaction of Prisma, Drizzle, Kysely, Sequelize, TypeORM, pg-promise or postgres.js",
  );
}
