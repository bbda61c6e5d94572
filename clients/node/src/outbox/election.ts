// SPDX-License-Identifier: Apache-2.0
// Decides which forwarder polls for which queue, by the rules in clients/python/drmq/_outbox/election.py.
import { randomUUID } from "node:crypto";
import { type Database, NOW, type Raw, UNSYNCED, raw } from "./table.js";

const LEASE_MS = 5000;
const RENEW_MS = 2000;
const KEEP_MS = 60_000;
export const FOLLOW_MS = 250; // for each forwarder
const FOLLOW_MS_MAX = 10_000;
export const REGISTER_MS = 60_000;
const SENDER_MS = 30 * 86_400_000;
const SENDERS_MAX = 15; // besides the forwarder's own
const LEADER = "leader";
const QUEUE = "queue:";

const upsert = (database: Database, name: Raw, ms: number, status: number | null = null) =>
  `INSERT INTO drmq_outbox_leases (name, until_ms, status) VALUES (${database.literal(name)}, ${NOW} + ${ms}, ${status})
    ON CONFLICT (name) DO UPDATE SET holder = NULL, until_ms = excluded.until_ms, status = excluded.status`;

export async function addSender(database: Database, sender: string): Promise<void> {
  await database.query(upsert(database, `sender:${sender}`, SENDER_MS));
}

export async function otherSenders(database: Database, own: string): Promise<string[]> {
  const rows = await database.query(`SELECT substr(name, 8) AS sender FROM drmq_outbox_leases
    WHERE name LIKE 'sender:%' AND name <> ${database.literal(`sender:${own}`)} AND until_ms > ${NOW} ORDER BY until_ms DESC LIMIT ${SENDERS_MAX}`);
  return rows.map(({ sender }) => String(sender)).sort();
}

export async function secret(database: Database): Promise<string> {
  for (;;) {
    const [row] = await database.query("SELECT holder FROM drmq_outbox_leases WHERE name = 'secret'");
    if (row) return String(row.holder);
    await database.query(
      `INSERT INTO drmq_outbox_leases (name, holder) VALUES ('secret', '${randomUUID()}') ON CONFLICT DO NOTHING`,
    );
  }
}

/** With the earlier schema, everyone leads. */
export class Election {
  isUsed = false;
  forwarders = 1;
  nextTime = 0;
  readonly #id = randomUUID();
  #held = new Map<Raw, number>(); // since when
  #leases = new Set<Raw>();
  #nextRegistration = 0;

  get isActive(): boolean {
    return !this.isUsed || this.#held.size > 0;
  }

  serves(queue: Raw): boolean {
    return !this.isUsed || this.#held.has(this.#leases.has(QUEUE + queue) ? QUEUE + queue : LEADER);
  }

  /** `waiting` has the queues that had rows at the last poll. `isReady` says whether to try an offered one. */
  async update(database: Database, waiting: Raw[], isReady: (queue: Raw) => Promise<boolean>): Promise<void> {
    const now = performance.now();
    const wanted: Raw[] = [];
    const ended: Raw[] = [];
    const isLeader = this.#held.has(LEADER);
    if (now >= this.#nextRegistration) {
      this.#nextRegistration = now + REGISTER_MS;
      await database.query(
        `INSERT INTO drmq_outbox_leases (name) VALUES ('leader') ON CONFLICT DO NOTHING;
        DELETE FROM drmq_outbox_leases WHERE name ~ '^(forwarder|sender):' AND until_ms < ${NOW}; ${upsert(database, `forwarder:${this.#id}`, 3 * REGISTER_MS)}`,
        UNSYNCED,
      );
    }
    const rows =
      await database.query(`SELECT ${database.bytesOf("name")} AS name, holder = '${this.#id}' AS is_own, until_ms <= ${NOW} AS is_free, status,
      (SELECT count(*) FROM drmq_outbox_leases WHERE name LIKE 'forwarder:%' AND until_ms > ${NOW}) AS forwarders FROM drmq_outbox_leases WHERE name = 'leader' OR name LIKE 'queue:%'`);
    this.#leases = new Set(rows.map(({ name }) => raw(name)));
    if (!this.#leases.has(LEADER)) this.#nextRegistration = 0;
    for (const { name: bytes, is_own, is_free, status, forwarders } of rows) {
      const name = raw(bytes),
        queue = name.slice(QUEUE.length);
      const isOver = status !== 401 && status !== 403 && now > (this.#held.get(name) ?? now) + KEEP_MS;
      this.forwarders = Number(forwarders);
      if (!is_own && !is_free) continue;
      if (name === LEADER) wanted.push(name);
      else if (is_own) (isOver || isLeader ? ended : wanted).push(name);
      else if (isLeader && !waiting.includes(queue)) ended.push(name);
      else if (performance.now() < now + RENEW_MS && (await isReady(queue))) wanted.push(name);
    }
    // Waiting for locks could end in a deadlock.
    const available = (names: Raw[]) =>
      `name IN (SELECT name FROM drmq_outbox_leases WHERE name ${database.among(names)} AND (holder = '${this.#id}' OR until_ms <= ${NOW}) FOR UPDATE SKIP LOCKED)`;
    if (ended.length > 0) await database.query(`DELETE FROM drmq_outbox_leases WHERE ${available(ended)}`, UNSYNCED);
    for (const name of ended) this.#leases.delete(name);
    const taken =
      wanted.length === 0
        ? []
        : await database.query(
            `UPDATE drmq_outbox_leases SET holder = '${this.#id}', until_ms = ${NOW} + ${LEASE_MS} WHERE ${available(wanted)} RETURNING ${database.bytesOf("name")} AS name`,
            UNSYNCED,
          );
    this.#held = new Map(taken.map(({ name }) => [raw(name), this.#held.get(raw(name)) ?? now]));
    this.nextTime =
      performance.now() +
      (taken.length > 0 ? RENEW_MS : Math.min(FOLLOW_MS * this.forwarders, FOLLOW_MS_MAX)) * (1 - Math.random() / 5);
  }

  async offer(database: Database, queue: Raw, status: number): Promise<void> {
    if (!this.isUsed) return;
    await database.query(upsert(database, QUEUE + queue, 0, status), UNSYNCED);
    this.#leases.add(QUEUE + queue);
    this.#held.delete(QUEUE + queue);
  }

  /** Also after an error, since this forwarder's role may lack a right. The others get the time to take over. */
  async resign(database: Database): Promise<void> {
    if (!this.isUsed) return;
    await database.query(
      `DELETE FROM drmq_outbox_leases WHERE name = 'forwarder:${this.#id}';
      UPDATE drmq_outbox_leases SET holder = NULL, until_ms = 0 WHERE holder = '${this.#id}'`,
      UNSYNCED,
    );
    this.#held.clear();
    this.#nextRegistration = 0;
    this.nextTime = performance.now() + 2 * Math.min(FOLLOW_MS * this.forwarders, FOLLOW_MS_MAX);
  }
}
