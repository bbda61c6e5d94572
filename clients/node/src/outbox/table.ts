// SPDX-License-Identifier: Apache-2.0
// The schema of the outbox, and the connection of a forwarder. clients/python/drmq/_outbox/table.py has the same SQL,
// and its reasons.
import type { Connection } from "./outbox.js";

export const NOW = "(extract(epoch FROM statement_timestamp()) * 1000)::bigint";
export const SCHEMA = [
  `CREATE TABLE IF NOT EXISTS drmq_outbox (
    seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, id text NOT NULL UNIQUE DEFAULT (gen_random_uuid()), version integer NOT NULL DEFAULT 1,
    queue text NOT NULL, data text NOT NULL, options json NOT NULL DEFAULT '{}',
    created_ms bigint NOT NULL DEFAULT (${NOW}), due_ms bigint DEFAULT 0, sent_ms bigint, error text
)`,
  `DO $$ BEGIN
    LOOP
        SET LOCAL lock_timeout = '100ms';
        BEGIN
            DROP FUNCTION IF EXISTS drmq_outbox_notify CASCADE;
            IF (SELECT NOT indisvalid FROM pg_index WHERE indexrelid = to_regclass('drmq_outbox_due')) THEN
                DROP INDEX drmq_outbox_due;
            END IF;
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_sleep(1);
        END;
        COMMIT;
    END LOOP;
END $$`,
  `DO $$ BEGIN
    SET LOCAL lock_timeout = '100ms';
    IF to_regclass('drmq_outbox_due') IS NULL AND pg_relation_size('drmq_outbox') < 8000000 THEN
        LOCK drmq_outbox IN SHARE ROW EXCLUSIVE MODE;
        CREATE INDEX IF NOT EXISTS drmq_outbox_due ON drmq_outbox (queue, seq) WHERE due_ms IS NOT NULL;
    END IF;
EXCEPTION WHEN lock_not_available THEN
END $$`,
  "CREATE INDEX CONCURRENTLY IF NOT EXISTS drmq_outbox_due ON drmq_outbox (queue, seq) WHERE due_ms IS NOT NULL",
  `CREATE TABLE IF NOT EXISTS drmq_outbox_leases (
    name text PRIMARY KEY, holder text, until_ms bigint NOT NULL DEFAULT 0, status integer
)`,
];
const SETTINGS =
  "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = on; SET LOCAL jit = off; SET LOCAL statement_timeout = '50s'; ";
export const BY_INDEX = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; ";
export const UNSYNCED = "SET LOCAL synchronous_commit = off; ";
// Without a time limit, a query to a machine that has vanished would never end.
const QUERY_MS = 60_000;

/** A string with one character for each byte of a column, which in SQL_ASCII need not be valid text. */
export type Raw = string;
export const raw = (column: unknown): Raw => (column as Buffer).toString("latin1");
export const lenient = (text: Raw) => Buffer.from(text, "latin1").toString();

export class Database {
  name = "";
  isCurrent = false;
  #encoding = "UTF8";
  #canListen = false;
  #isListening = false;

  constructor(readonly connection: Connection) {}

  /** Returns the rows of the last statement. */
  async query(text: string, settings = ""): Promise<Record<string, unknown>[]> {
    const results = await this.connection.query({ text: SETTINGS + settings + text, query_timeout: QUERY_MS } as never);
    return [results].flat().at(-1)?.rows ?? [];
  }

  literal(value: Raw | number | null | undefined): string {
    if (typeof value !== "string") return String(value ?? "NULL");
    return /^[\w.: -]*$/.test(value)
      ? `'${value}'`
      : `convert_from(decode('${Buffer.from(value, "latin1").toString("hex")}', 'hex'), '${this.#encoding}')`;
  }

  among(values: Raw[]): string {
    return `IN (${values.map((value) => this.literal(value)).join()})`;
  }

  bytesOf(text: string): string {
    return `convert_to(${text}, '${this.#encoding}')`;
  }

  /** Sets the properties. Returns what is wrong with the schema, if anything. */
  async inspect(): Promise<string | undefined> {
    const [{ name, is_ascii, pid, has_trigger, has_index, may_use }] = await this
      .query(`SELECT convert_to(current_database(), 'SQL_ASCII') AS name,
      current_setting('server_encoding') = 'SQL_ASCII' AS is_ascii, pg_backend_pid() AS pid,
      to_regproc('drmq_outbox_notify')::oid IN (SELECT tgfoid FROM pg_trigger WHERE tgrelid = 'drmq_outbox'::regclass) AS has_trigger,
      (SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('drmq_outbox_due')) AS has_index,
      bool_and(has_table_privilege(to_regclass('drmq_outbox_leases'), p)) AS may_use FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p`);
    this.name = raw(name).replace(/[^\w.-]/g, "_");
    this.#encoding = is_ascii ? "SQL_ASCII" : "UTF8";
    this.isCurrent = !!may_use;
    // A pooler makes up the process id. LISTEN would stay on one of its connections, which others then use.
    this.#canListen = pid === (this.connection as { processID?: number }).processID;
    if (may_use === false) {
      return "This role may not read and write drmq_outbox_leases, so it loads the database and shares no ids";
    }
    if (!may_use) return "The outbox has an earlier schema, which loads the database. Run --outbox create";
    if (has_trigger) {
      return "An earlier version has restored the outbox's trigger, which slows commits. Run --outbox create";
    }
    return has_index
      ? undefined
      : "The index drmq_outbox_due is missing or invalid, which loads the database. Run --outbox create";
  }

  /** Each notification wakes all listeners, so idle forwarders do not listen. */
  async listen(isWanted: boolean): Promise<void> {
    if (!this.#canListen || isWanted === this.#isListening) return;
    await this.query(`${isWanted ? "" : "UN"}LISTEN drmq_outbox`);
    this.#isListening = isWanted;
  }
}
