// SPDX-License-Identifier: Apache-2.0
// Remembers where the rows of an outbox can be, by the numbered rules in clients/python/drmq/_outbox/tracker.py.
import { VERSION } from "./outbox.js";
import { BY_INDEX, type Database, type Raw, raw } from "./table.js";

const FIRST = 1n - 2n ** 63n;
const END = 2n ** 63n - 1n;
const EVERYTHING = `{[${FIRST},${END})}`;
const CHECK_MS = 2000;
// The tracker is turned on if the table has this many dead rows and its polls take at least this long.
const DEAD_ROWS_MIN = 2000;
const SLOW_POLL_MS = 1;
const GAPS_MAX = 500;
const POLL_SHARE = 0.015;
const REST_MS_MAX = 2000; // a longer rest would lose the leader's lease
const TABLE = "'drmq_outbox'::regclass";
const WAITS = `version BETWEEN 1 AND ${VERSION} AND due_ms IS NOT NULL`;
const SPAN = "min(seq)::text AS low, max(seq)::text AS high";

const integer = (column: unknown) => BigInt(column as string);

export class Tracker {
  isUsed = false;
  readonly #spans = new Map<Raw, [bigint, bigint]>();
  #durations = [0, 0, 0]; // of the last polls; a single slow one means nothing
  #nextCheck = 0;
  #file: unknown;
  #issued = FIRST; // the sequence's last number
  #top = FIRST; // the highest number that is known to be taken
  #unseen = EVERYTHING;
  #settled = FIRST;
  #mark = FIRST; // for rule 4, with the writers of that time
  #writers: unknown[] = [];

  constructor(readonly database: Database) {}

  notePoll(ms: number): void {
    this.#durations = [...this.#durations.slice(1), ms];
  }

  noteRow(seq: unknown): void {
    if (integer(seq) > this.#top) this.#top = integer(seq);
  }

  /** Limits the load if the gaps themselves have many deleted rows. */
  get restMs(): number {
    return this.isUsed ? Math.min(REST_MS_MAX, Math.min(...this.#durations) / POLL_SHARE) : 0;
  }

  /** Decides whether the tracker is used. */
  async check(hasPauses: boolean): Promise<void> {
    let isNeeded = hasPauses && !this.database.isCurrent;
    if (performance.now() < this.#nextCheck && (this.isUsed || !isNeeded)) return;
    this.#nextCheck = performance.now() + CHECK_MS;
    const [{ file, dead, issued }] = await this.database
      .query(`SELECT pg_relation_filenode(${TABLE}) AS file, pg_stat_get_dead_tuples(${TABLE}) AS dead,
      coalesce(CASE WHEN has_sequence_privilege(s, 'SELECT, USAGE') THEN pg_sequence_last_value(s::regclass) END, ${FIRST})::text AS issued
      FROM pg_get_serial_sequence('drmq_outbox', 'seq') s`);
    isNeeded ||= Number(dead) >= DEAD_ROWS_MIN && (this.isUsed || Math.min(...this.#durations) >= SLOW_POLL_MS);
    const hasRestarted = file !== this.#file || integer(issued) < this.#issued;
    if (hasRestarted || isNeeded !== this.isUsed) {
      this.isUsed = isNeeded;
      this.#unseen = EVERYTHING;
      this.#settled = FIRST;
      this.#mark = FIRST;
      this.#writers = [];
      this.#spans.clear();
    }
    this.#file = file;
    this.#issued = integer(issued);
    if (hasRestarted || this.#issued !== FIRST) this.#top = this.#issued;
    if (this.isUsed) await this.#settle();
  }

  /** Rule 4. */
  async #settle(): Promise<void> {
    const writers = (
      await this.database
        .query(`SELECT virtualtransaction AS name FROM pg_locks WHERE relation = ${TABLE} AND mode = 'RowExclusiveLock'
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`)
    ).map(({ name }) => name);
    if (writers.some((name) => this.#writers.includes(name))) return;
    this.#settled = writers.length > 0 ? this.#mark : this.#top;
    this.#mark = this.#top;
    this.#writers = writers;
  }

  #widen(row: Record<string, unknown>): void {
    const name = raw(row.name);
    const low = integer(row.low);
    const high = integer(row.high);
    const span = this.#spans.get(name) ?? [low, high];
    this.#spans.set(name, [low < span[0] ? low : span[0], high > span[1] ? high : span[1]]);
    this.noteRow(high);
  }

  /** Rule 5. */
  async sweep(): Promise<void> {
    if (!this.isUsed) return;
    const query = `SELECT ${this.database.bytesOf("queue")} AS name, ${SPAN} FROM drmq_outbox WHERE ${WAITS} GROUP BY queue`;
    for (const row of await this.database.query(query, "SET LOCAL enable_indexscan = off; ")) this.#widen(row);
  }

  async #readUnseen(): Promise<void> {
    const bounds = this.#unseen.split(",");
    // Above GAPS_MAX gaps, the oldest are merged. The rows between them are then read again, which does no harm.
    bounds.splice(1, Math.max(0, bounds.length - 2 * GAPS_MAX));
    const unseen = `'${bounds.join()}'::int8multirange`;
    const left = `${unseen} - coalesce(range_agg(int8range(seq, seq + 1)), '{}') - '{(,${this.#settled}]}'`;
    const rows = await this.database.query(
      `SELECT ${this.database.bytesOf("queue")} AS name, ${SPAN}, CASE WHEN queue IS NULL THEN (${left})::text END AS unseen,
      date_part('epoch', clock_timestamp() - statement_timestamp()) AS seconds FROM unnest(${unseen}) gap,
      LATERAL (SELECT seq, queue FROM drmq_outbox WHERE seq >= lower(gap) AND seq < upper(gap) OFFSET 0) r GROUP BY ROLLUP (queue)`,
      BY_INDEX,
    );
    for (const row of rows) {
      if (row.name) this.#widen(row);
      else {
        this.#unseen = String(row.unseen);
        this.notePoll(1000 * Number(row.seconds));
      }
    }
  }

  /** Returns the queues that have waiting rows, and moves the start of each span to the first of them. */
  async poll(): Promise<Raw[]> {
    await this.#readUnseen();
    if (this.#spans.size === 0) return [];
    const spans = [...this.#spans].map(([name, span]) => `(${this.database.literal(name)}, ${span.join()})`);
    const rows = await this.database.query(
      `SELECT ${this.database.bytesOf("name")} AS name, seq::text AS low, high::text FROM (VALUES ${spans.join()}) s (name, low, high),
      LATERAL (SELECT seq FROM drmq_outbox WHERE ${WAITS} AND seq BETWEEN low AND high AND ${this.#ordered("name")} LIMIT 1) r`,
      BY_INDEX,
    );
    this.#spans.clear();
    for (const row of rows) this.#widen(row);
    return [...this.#spans.keys()];
  }

  /** With an equality, PostgreSQL could get the order from the primary key, and read the other queues' rows. */
  #ordered(queue: string): string {
    return `queue ${this.database.isCurrent ? `BETWEEN ${queue} AND` : "="} ${queue} ORDER BY queue, seq`;
  }

  /** Returns the end of a query for the rows of a queue. */
  inOrder(queue: Raw): string {
    const span = this.#spans.get(queue);
    return (span ? `seq BETWEEN ${span[0]} AND ${span[1]} AND ` : "") + this.#ordered(this.database.literal(queue));
  }

  /** Returns the clause for rule 3. */
  onlySeen(): string {
    return this.isUsed ? `WHERE NOT seq <@ '${this.#unseen}'::int8multirange` : "";
  }
}
