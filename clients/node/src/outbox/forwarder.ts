// SPDX-License-Identifier: Apache-2.0
// Moves the rows of the outbox to their queues, by the numbered rules in clients/python/drmq/_outbox/forwarder.py.
import { createHash, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { GatewayError } from "../base/errors.js";
import { REQUEST_BYTES, backoff } from "../base/gateway.js";
import { encode, withoutSecrets } from "../base/values.js";
import { type Client, topicPath, replacedTaskWarning } from "../jobs/client.js";
import { otherTask } from "../jobs/results.js";
import type { State } from "../worker/health.js";
import { Election, FOLLOW_MS, REGISTER_MS, addSender, otherSenders, secret } from "./election.js";
import { JOB_BYTES_MAX, NAME_RULE, type OutboxPool, VERSION, WAKE_MS, isQueueName } from "./outbox.js";
import { BY_INDEX, Database, NOW, type Raw, lenient, raw } from "./table.js";
import { Tracker } from "./tracker.js";

export const CLAIM_MS = 5000;
export const LATE_MS = 60_000; // older rows are a backlog
const CLAIM_ROWS = 1000;
const CLAIM_QUEUES = 50;
const DEFER_MS = 250; // for rule 5
const KEYED_ROWS = 200; // the most rows in a request with Drmq-Row-Keys, because proxies limit the size of a header
const DENIED_MS = 10_000;
const POLL_MS = 80;
const OLD_POLL_MS = 500; // the earlier schema has a trigger, and no index
const REPORT_MS = 5000;
const REPORT_MS_MAX = 60_000;
const SCAN_SHARE = 0.002; // of the time, for the scans that count the rows
const HOUR_MS = 3_600_000;
const ROW_ERRORS = [400, 413, 422]; // the other statuses concern the whole queue
const UNKNOWN = "An interrupted attempt may have stored this job, and the cluster cannot tell any more";
const DUE = `FROM drmq_outbox WHERE version BETWEEN 1 AND ${VERSION} AND due_ms <= ${NOW}`;
const SIZE = "octet_length(data) + octet_length(options::text)";

type Found = { job?: string; sent_at?: number | null; status?: number; complete_ms?: number };
type Row = Record<"seq" | "jobId" | "data" | "message", string> &
  Record<"id" | "queue", Raw> & {
    claimedMs: number;
    sentMs: number | null;
    dueMs: number | null;
    untilFinished?: boolean;
    replaces?: boolean;
    hasChosenId?: boolean;
    error?: string;
    isStored?: true;
    key?: string;
    duplicateOf?: string;
  };
type Summary = Record<"waiting" | "held" | "waiting_age_ms" | "held_age_ms" | "failed", number>;

export const unicodeEscape = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
/** Names and errors quote the rows, and go to the log and to a database in any encoding. */
const oneLine = (text: unknown) =>
  String(text)
    .slice(0, 1000)
    .replace(/[^ -~]/g, unicodeEscape);
const keyOf = (row: Row) =>
  createHash("sha256")
    .update(row.key ?? row.id, "latin1")
    .digest("hex")
    .slice(0, 16);
const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Whether the row is sent with a key, by which the brokers recognize it if it is sent again. The row then cannot
 * replace a job, or take the id of a cancelled job, a second time.
 */
const needsKey = (row: Row) => row.replaces || (row.hasChosenId && !row.untilFinished);

function taskOf(data: string): string | undefined {
  try {
    const task: unknown = data.includes('"task"') && JSON.parse(data).task;
    return typeof task === "string" ? task : undefined;
  } catch {
    return undefined;
  }
}

/** JSON.parse would round a large id, so such numbers become strings. No other option can be so large. */
function parseOptions(text: string): Record<string, never> {
  return JSON.parse(
    text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) => token.replace(/^(-?\d{16,})(\.0+)?$/, '"$1"')),
  );
}

export async function summarize(database: Database): Promise<Summary> {
  const age = (state: string) => `greatest(0, ${NOW} - min(created_ms) FILTER (WHERE due_ms IS ${state}))::float8`;
  const [row] =
    await database.query(`SELECT count(due_ms)::float8 AS waiting, (count(*) - count(due_ms))::float8 AS held,
    ${age("NOT NULL")} AS waiting_age_ms, ${age("NULL")} AS held_age_ms, count(error)::float8 AS failed FROM drmq_outbox`);
  return row as Summary;
}

/** Describes the failed rows and the backlog, if there are any. */
export function describe({ waiting, held, waiting_age_ms, held_age_ms, failed }: Summary): string | undefined {
  const age = Math.max(waiting_age_ms, held_age_ms);
  if (failed === 0 && age < LATE_MS) return undefined;
  return (
    `The outbox has ${waiting + held} rows, of which ${failed} have failed. ` +
    `The oldest has waited for ${Math.floor(age / 1000)} s`
  );
}

export class Forwarder {
  readonly #pauses = new Map<Raw, { end: number; failures: number }>(); // by queue
  readonly #nextTimes = new Map<string, number>();
  readonly #restored = new Map<Raw, Set<string>>(); // by queue: the ids of repeated rows that were stored
  readonly #created = new Set<Raw>();
  readonly #election = new Election();
  #waiting: Raw[] = []; // the queues that had rows at the last poll
  #tracker!: Tracker; // of the current connection
  #sender?: string;
  #others: string[] = [];
  #begin = 0; // a time before the current claim
  #failures = 0;
  #hasConnected = false;
  #outage?: string; // why the last report has failed

  constructor(
    readonly pool: OutboxPool,
    readonly client: Client,
    readonly log: (message: string) => void,
  ) {}

  get databaseProblem(): string | undefined {
    if (this.#failures > 0) return "Cannot use the database";
    return this.#hasConnected ? undefined : "Connecting to the database";
  }

  /** A standby makes no requests to the gateway. */
  get health(): State {
    if (this.databaseProblem) return { problem: this.databaseProblem, activity: "not forwarding" };
    return this.#election.isActive ? { problem: this.#outage, activity: "forwarding" } : { activity: "standing by" };
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#serve(signal).catch((error: unknown) => {
        if (this.#isDue("database", 10_000)) {
          this.log(`Cannot use the table drmq_outbox, and will try again: ${oneLine(withoutSecrets(String(error)))}`);
        }
        return backoff(this.#failures++, signal);
      });
    }
  }

  async #serve(signal: AbortSignal): Promise<void> {
    const connection = await this.pool.connect();
    const database = new Database(connection);
    const election = this.#election;
    const notices = new Set<string>();
    const tracker = new Tracker(database);
    this.#tracker = tracker;
    let named: Raw[] = [];
    let woken = -Infinity;
    let wake = () => {};
    const rest = (ms: number) => sleep(Math.max(0, ms), undefined, { signal }).catch(() => {});
    const wait = (ms: number) =>
      new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, notices.size > 0 ? 0 : ms);
        wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    connection.on("error", () => wake());
    connection.on("notification", (notice) => {
      if (notices.size < CLAIM_ROWS) notices.add((notice as { payload: string }).payload);
      wake();
    });
    try {
      await this.#inspect(database);
      await this.#register(database).catch(() => {}); // a late request of the leader must know who may have replaced it
      for (; !signal.aborted; this.#failures = 0) {
        election.isUsed = database.isCurrent;
        if (election.isUsed && performance.now() >= election.nextTime) {
          await election.update(database, this.#waiting, (name) => this.#isReady(name));
          this.#expectPauses();
        }
        await database.listen(election.isActive);
        this.#hasConnected = true;
        if (!election.isActive) {
          await rest(election.nextTime - performance.now());
          continue;
        }
        if (this.#isDue("report", REPORT_MS)) {
          await this.#report(database);
          await tracker.sweep();
        }
        await tracker.check(this.#pauses.size > 0);
        notices.clear();
        if ((await this.#step(database, named)) || named.length > 0) named = [];
        else if (database.isCurrent) {
          // Soon after a notification, the wait is only WAKE_MS, because senders skip their notifications for that
          // long.
          await wait(Math.max(performance.now() < woken + WAKE_MS ? WAKE_MS : POLL_MS, tracker.restMs));
          named = [...notices].filter((name) => isQueueName(name) && election.serves(name));
          if (named.length > 0) woken = performance.now();
          // If only queues that this forwarder does not serve were notified, it rests, so that their senders cannot
          // raise the rate of polls.
          else if ([...notices].some(Boolean)) await rest(POLL_MS);
        } else {
          if (this.#pauses.size > 0) await rest(POLL_MS); // the trigger also notifies of their rows
          await wait(Math.max(OLD_POLL_MS, tracker.restMs));
        }
      }
      await election.resign(database);
    } catch (error) {
      // An error with a severity shows that the server still responds.
      if ((error as { severity?: string }).severity) await election.resign(database).catch(() => {});
      throw error;
    } finally {
      connection.release(true);
    }
  }

  #isDue(subject: string, ms: number): boolean {
    const isDue = performance.now() >= (this.#nextTimes.get(subject) ?? 0);
    if (isDue) this.#nextTimes.set(subject, performance.now() + ms);
    return isDue;
  }

  get #elapsed(): number {
    return performance.now() - this.#begin;
  }

  async #inspect(database: Database): Promise<void> {
    const text = await database.inspect();
    if (text && this.#isDue(text, HOUR_MS)) this.log(text);
  }

  async #postReport(fields: object): Promise<{ sender: string }> {
    const call = { method: "POST", path: "/outbox/report", body: encode(fields), timeout: 2000 };
    const reply = await this.client.connection.gateway.once<{ sender: string }>(call).catch((error: GatewayError) => {
      const text = error.status ? `The gateway returns status ${error.status}` : "No gateway responds";
      this.#outage = error.retriable || error.status === 401 ? text : undefined;
      throw error;
    });
    this.#outage = undefined;
    return reply;
  }

  async #report(database: Database): Promise<void> {
    await this.#inspect(database);
    const begin = performance.now();
    const summary = await summarize(database);
    const ms = Math.ceil(
      Math.min(
        REPORT_MS_MAX,
        Math.max(REPORT_MS * (database.isCurrent ? 1 : 6), (performance.now() - begin) / SCAN_SHARE),
      ),
    );
    this.#nextTimes.set("report", begin + ms);
    const text = describe(summary);
    if (text && this.#isDue("backlog", LATE_MS)) this.log(`${text}. See drmq-tasks-node --outbox list`);
    const source = {
      database: database.name,
      secret: database.isCurrent ? await secret(database) : undefined,
      period_ms: Math.max(ms, DENIED_MS),
    };
    await this.#postReport({ ...summary, failed: undefined, ...source }).catch((error: GatewayError) => {
      if (!error.retriable && this.#isDue("unreported", HOUR_MS)) {
        this.log(`Cannot report the outbox to the cluster, so its health omits it: ${oneLine(error.message)}`);
      }
    });
    for (const [name, { end }] of this.#pauses) if (end < begin - HOUR_MS) this.#pauses.delete(name);
  }

  /** The rows of other queues pass meanwhile. */
  #pause(name: Raw, { message, retriable }: GatewayError, begin: number): void {
    const now = performance.now();
    const failures = this.#pauses.get(name)?.failures ?? 0;
    const ms = retriable ? Math.max(Math.min(2000, 25 * 2 ** failures), 2 * (now - begin)) : DENIED_MS;
    this.#pauses.set(name, { end: now + ms * Math.max(1, this.#election.forwarders / 5), failures: failures + 1 });
    if (this.#isDue(`queue ${name}`, LATE_MS)) {
      this.log(`Cannot forward the outbox to queue ${oneLine(lenient(name))}, and will try again: ${oneLine(message)}`);
    }
  }

  /** Looks at the leases again when the next pause ends. */
  #expectPauses(): void {
    const now = performance.now();
    const election = this.#election;
    for (const { end } of this.#pauses.values()) {
      if (end > now) {
        election.nextTime = Math.min(election.nextTime, Math.max(end, now + FOLLOW_MS * election.forwarders));
      }
    }
  }

  async #create(name: Raw): Promise<void> {
    if (!isQueueName(name)) throw new GatewayError(NAME_RULE, 400);
    await this.client.createNow(name);
    this.#created.add(name);
  }

  /** Whether to try a queue that has failed. While the cluster is away, this spares the database. */
  async #isReady(name: Raw): Promise<boolean> {
    const begin = performance.now();
    const pause = this.#pauses.get(name) ?? { end: 0, failures: 0 };
    this.#pauses.set(name, pause);
    return (
      begin >= pause.end &&
      this.#create(name).then(
        () => true,
        (error: GatewayError) => {
          this.#pause(name, error, begin);
          return false;
        },
      )
    );
  }

  #hold(row: Row, error: string): void {
    Object.assign(row, { error: oneLine(error), dueMs: null });
    this.log(`Row ${row.seq} of the outbox is held: ${row.error}. See drmq-tasks-node --outbox list`);
  }

  #parse(columns: Record<string, unknown>): Row {
    const createdMs = Number(columns.created_ms);
    const sentMs = Number(columns.sent_ms);
    const claimedMs = Number(columns.due_ms) - CLAIM_MS;
    const names = { seq: String(columns.seq), id: raw(columns.id), queue: raw(columns.queue) };
    const row: Row = {
      ...names,
      jobId: "",
      data: "",
      message: "",
      claimedMs,
      sentMs: sentMs === claimedMs ? null : sentMs,
      dueMs: 0,
    };
    if (!columns.data) {
      this.#hold(row, `The row has more than ${JOB_BYTES_MAX} bytes`);
      return row;
    }
    try {
      const options: Record<string, number | string | boolean | undefined> = parseOptions(
        utf8.decode(columns.options as Buffer),
      );
      if (Object.prototype.toString.call(options) !== "[object Object]") throw new TypeError();
      row.untilFinished = options.dedup_until === "finished";
      if (row.untilFinished) options.dedup_until = undefined;
      row.replaces = options.replace === true;
      row.hasChosenId = !!options.dedup_id || options.dedup_id === 0;
      row.jobId = row.hasChosenId ? String(options.dedup_id) : utf8.decode(columns.id as Buffer);
      row.data = utf8.decode(columns.data as Buffer);
      // Durations count from the insertion. The gateway rejects those that are not numbers.
      const { delay_ms: delayMs, ttl_ms: ttlMs } = options as Record<string, number>;
      if (Number.isInteger(delayMs) && delayMs >= 0) {
        Object.assign(options, { deliver_at_ms: options.deliver_at_ms ?? createdMs + delayMs, delay_ms: undefined });
      }
      const { deliver_at_ms: startMs = 0 } = options as Record<string, number>;
      if (Number.isInteger(ttlMs) && ttlMs > 0 && Number.isInteger(startMs)) {
        Object.assign(options, {
          expires_at_ms: options.expires_at_ms ?? Math.max(startMs, createdMs) + ttlMs,
          ttl_ms: undefined,
        });
      }
      row.message = encode({ ...options, value: row.data, dedup_id: row.jobId });
      if (row.hasChosenId && typeof options.dedup_id === "object") this.#hold(row, "An id must be text or a number");
    } catch {
      this.#hold(row, "The options must be a JSON object, and the data must be text in UTF-8");
    }
    return row;
  }

  /** Returns the query for the rows to claim, or "" if there are none. */
  async #dueRows(database: Database, named: Raw[]): Promise<string> {
    const paused = [...this.#pauses].filter(([, { end }]) => end > performance.now()).map(([name]) => name);
    const rows = `SELECT seq, ${SIZE} AS size ${DUE}`;
    if (this.#tracker.isUsed) named = this.#waiting = await this.#tracker.poll();
    else if (!database.isCurrent) {
      return `${rows} ${paused.length > 0 ? `AND queue NOT ${database.among(paused)}` : ""} ORDER BY seq LIMIT ${CLAIM_ROWS} FOR UPDATE SKIP LOCKED`;
    } else if (named.length === 0) {
      // This reads one entry of the index for each queue, however many rows wait.
      named = this.#waiting = (
        await database.query(
          `WITH RECURSIVE q (name) AS (SELECT (SELECT queue ${DUE} ORDER BY queue LIMIT 1) UNION ALL
        SELECT (SELECT queue ${DUE} AND queue > name ORDER BY queue LIMIT 1) FROM q WHERE name IS NOT NULL)
        SELECT ${database.bytesOf("name")} AS name FROM q WHERE name IS NOT NULL`,
          BY_INDEX,
        )
      ).map(({ name }) => raw(name));
      this.#tracker.notePoll(this.#elapsed);
    }
    const names = named.filter((name) => !paused.includes(name) && this.#election.serves(name));
    while (names.length > CLAIM_QUEUES) names.splice(Math.floor(Math.random() * names.length), 1);
    return names
      .map(
        (name) => `SELECT * FROM (${rows} AND ${this.#tracker.inOrder(name)}
      LIMIT ${this.#pauses.has(name) ? 1 : Math.floor(CLAIM_ROWS / names.length)} FOR UPDATE SKIP LOCKED) q`,
      )
      .join(" UNION ALL ");
  }

  async #claim(database: Database, named: Raw[]): Promise<Row[]> {
    this.#begin = performance.now();
    const first = await this.#dueRows(database, named);
    if (!first) return [];
    const fitting = (text: string) => database.bytesOf(`CASE WHEN ${SIZE} <= ${JOB_BYTES_MAX} THEN ${text} END`);
    const rows = await database.query(
      `WITH claimed AS (UPDATE drmq_outbox SET due_ms = ${NOW} + ${CLAIM_MS}, sent_ms = coalesce(sent_ms, ${NOW}) WHERE seq = ANY (ARRAY(
        SELECT seq FROM (SELECT seq, sum(size) OVER (ORDER BY seq) - size AS ahead FROM (${first}) a ${this.#tracker.onlySeen()}) b WHERE ahead < ${REQUEST_BYTES})) RETURNING *)
      SELECT seq, ${database.bytesOf("id")} AS id, ${database.bytesOf("queue")} AS queue, ${fitting("data")} AS data, ${fitting("options::text")} AS options,
        created_ms, sent_ms, due_ms FROM claimed ORDER BY seq`,
      BY_INDEX,
    );
    // With the earlier schema, no separate query polls for rows, so the claim's duration counts as that of a poll.
    if (!database.isCurrent && !this.#tracker.isUsed) this.#tracker.notePoll(this.#elapsed);
    if (rows.length > 0) this.#tracker.noteRow(rows.at(-1)?.seq);
    return rows.map((columns) => this.#parse(columns));
  }

  /** Returns whether there were rows. `named` has the queues that senders have named. */
  async #step(database: Database, named: Raw[]): Promise<boolean> {
    const rows = await this.#claim(database, named);
    const valid = rows.filter((row) => !row.error);
    const queues = Map.groupBy(valid, (row) => row.queue);
    const pausedLast = (a: Raw, b: Raw) => Number(this.#pauses.has(a)) - Number(this.#pauses.has(b));
    for (const [name, itsRows] of [...queues].sort(([a], [b]) => pausedLast(a, b))) {
      if (this.#elapsed < CLAIM_MS) await this.#forward(database, name, itsRows);
    }
    const stored = rows.filter((row) => row.isStored);
    const left = new Map<string, Raw[]>();
    if (stored.length > 0) {
      await database.query(`DELETE FROM drmq_outbox WHERE id ${database.among(stored.map((row) => row.id))}`, BY_INDEX);
    }
    for (const { id, error, sentMs, dueMs, claimedMs } of rows.filter((row) => !row.isStored)) {
      // A plain test of due_ms would let PostgreSQL scan all of drmq_outbox_due.
      const change = `error = coalesce(${database.literal(error)}, error), sent_ms = ${sentMs}, due_ms = ${dueMs} WHERE coalesce(due_ms, 0) = ${claimedMs + CLAIM_MS}`;
      const ids = left.get(change) ?? [];
      ids.push(id);
      left.set(change, ids);
    }
    for (const [change, ids] of left) {
      await database.query(`UPDATE drmq_outbox SET ${change} AND id ${database.among(ids)}`, BY_INDEX);
    }
    await this.#warnOfOtherTasks(stored).catch(() => {});
    return rows.length > 0;
  }

  async #warnOfOtherTasks(rows: Row[]): Promise<void> {
    const seen = new Set<string>();
    for (const { queue, data, jobId, duplicateOf } of rows) {
      if (!duplicateOf) continue;
      const task = taskOf(data);
      if (task === undefined) continue;
      const key = `${queue} ${duplicateOf} ${task}`;
      if (seen.has(key)) continue;
      seen.add(key);
      const other = await otherTask(this.client, queue, duplicateOf, task, (call) =>
        this.client.connection.gateway.once({ ...call, timeout: CLAIM_MS }),
      );
      if (other) {
        this.log(
          oneLine(
            `Task ${task} was not sent, because task ${other} has used the id "${jobId}". ` +
              "To keep them apart, remove idsPerTask: false from the App",
          ),
        );
      }
    }
  }

  async #register(database: Database): Promise<void> {
    if (database.isCurrent && performance.now() >= (this.#nextTimes.get("sender") ?? 0)) {
      const reply = await this.#postReport({}).catch((error: GatewayError) => {
        // Any other error means that this user may not send, which the send itself then reports.
        if ((error.retriable || error.status === 501) && !this.#sender) throw error;
      });
      if (reply) {
        this.#sender = reply.sender;
        await addSender(database, reply.sender);
      }
      this.#nextTimes.set("sender", performance.now() + (this.#sender ? REGISTER_MS : 1000));
    }
  }

  /**
   * Records this forwarder's user, and returns it with the users of the other forwarders. Their ids are needed even for
   * a row that looks new, because a restored backup can bring back a row that one of them has sent.
   */
  async #shareIds(database: Database, rows: Row[]): Promise<string[]> {
    await this.#register(database);
    if (!this.#sender || !database.isCurrent) return [];
    if (this.#isDue("others", 1000) || rows.some((row) => row.hasChosenId || row.sentMs)) {
      this.#others = await otherSenders(database, this.#sender);
    }
    return [this.#sender, ...this.#others];
  }

  async #forward(database: Database, name: Raw, rows: Row[]): Promise<void> {
    const begin = performance.now();
    const batches: Row[][] = [];
    const { taskQueues } = this.client;
    // The row itself shows that the queue gets tasks. This App may not know that, if the task is another App's.
    if (!taskQueues.has(name) && taskOf(rows[0].data)) taskQueues.add(name);
    try {
      // After a failed attempt, the topic is created again if necessary, because it may have been deleted.
      if (!this.#created.has(name) || rows.some((row) => row.sentMs)) await this.#create(name);
      if (!rows.some((row) => row.sentMs)) this.#restored.delete(name);
      const senders = await this.#shareIds(database, rows);
      const headers = senders.length > 1 ? { "Drmq-Other-Senders": senders.slice(1).join() } : undefined;
      for (const row of await this.#withoutOvertaking(database, name, rows)) {
        if (row.sentMs && row !== rows[0] && this.#elapsed > CLAIM_MS / 2) break;
        if (row.sentMs && !row.replaces && !(await this.#wasNotStored(row, row.sentMs, senders))) continue;
        // A request cannot be repeated in parts if its ids end with their jobs.
        const first = batches.at(-1)?.[0];
        const last = batches.at(-1) ?? [];
        const isFull =
          last.length >= KEYED_ROWS && (needsKey(row) || (last.length === KEYED_ROWS && last.some(needsKey)));
        if (row.untilFinished || !first || isFull || first.untilFinished || first.replaces !== row.replaces) {
          batches.push([]);
        }
        batches.at(-1)?.push(row);
      }
      for (const batch of batches) await this.#send(batch, headers);
      if (this.#pauses.get(name)?.failures) this.log(`The outbox reaches queue ${name} again`);
      this.#pauses.delete(name);
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      this.#pause(name, error, begin);
      await this.#election.offer(database, name, error.status);
      this.#expectPauses();
      for (const row of rows) row.error ??= oneLine(error.message);
    }
  }

  /** Rule 5. Defers the rows that come after one which another forwarder has claimed or deferred. */
  async #withoutOvertaking(database: Database, name: Raw, rows: Row[]): Promise<Row[]> {
    const replacing = rows.filter((row) => row.replaces);
    if (replacing.length === 0) return rows;
    const [other] = await database.query(
      `SELECT seq, due_ms FROM drmq_outbox WHERE version = ${VERSION} AND due_ms IS NOT NULL
      AND seq < ${replacing.at(-1)?.seq} AND seq NOT IN (${rows.map((row) => row.seq).join()}) AND ${this.#tracker.inOrder(name)} LIMIT 1`,
      BY_INDEX,
    );
    for (const row of replacing) {
      if (other && BigInt(row.seq) > BigInt(String(other.seq))) {
        row.dueMs = Math.max(1, Math.min(Number(other.due_ms), row.claimedMs + DEFER_MS));
      }
    }
    return rows.filter((row) => !row.dueMs);
  }

  /** Rule 3. Otherwise the row is stored or held. An unrelated user's job with the same id must not count. */
  async #wasNotStored(row: Row, sentMs: number, senders: string[]): Promise<boolean> {
    const headers = senders.length > 0 && row.hasChosenId ? { "Drmq-Senders": senders.join() } : undefined;
    const find = (id: string) => {
      const path = `${topicPath(row.queue)}/jobs/find?job=id:${encodeURIComponent(Buffer.from(id).toString())}`;
      return this.client.connection.gateway
        .once<Found>({ method: "GET", path, headers, timeout: CLAIM_MS })
        .catch((error: GatewayError): Found => {
          if (![400, 403, 404].includes(error.status) || (error.status === 403 && id !== row.jobId)) throw error;
          return error.problem;
        });
    };
    const reply = await find(row.jobId);
    // A user who may only write is denied the jobs that exist, but not the report that one is unknown.
    const isFound = "job" in reply || (reply.status === 403 && "complete_ms" in (await find(randomUUID())));
    const sentAt = reply.sent_at ?? NaN;
    if (isFound && (!row.hasChosenId || sentAt >= sentMs)) row.isStored = true;
    // An earlier job with an id that the application has chosen is not this one.
    else if (sentAt < sentMs || (reply.complete_ms ?? 0) > row.claimedMs + this.#elapsed - sentMs) {
      row.sentMs = row.claimedMs;
    } else this.#hold(row, UNKNOWN);
    return !row.isStored && !row.error;
  }

  async #send(rows: Row[], headers?: Record<string, string>): Promise<void> {
    const path = `${topicPath(rows[0].queue)}/produce${rows[0].untilFinished ? "?dedup_until=finished" : ""}`;
    const body = `[${rows.map((row) => row.message).join()}]`;
    if (this.#elapsed > CLAIM_MS) return;
    const [{ replaces, queue }] = rows;
    const again = new Map<string, Row>();
    const restored = this.#restored.get(queue) ?? new Set<string>();
    // Rows that replace jobs omit Drmq-Other-Senders, so that another sender's job does not make them duplicates.
    if (replaces) headers = { "Idempotency-Key": randomUUID() };
    if (rows.some(needsKey)) headers = { ...headers, "Drmq-Row-Keys": rows.map(keyOf).join("") };
    try {
      type Reply = { results: { partition: number; offset: number; duplicate?: true; replaced_other_task?: true }[] };
      const post = (more?: object) =>
        this.client.connection.gateway.once<Reply>({
          method: "POST",
          path,
          body,
          headers: { ...headers, ...more },
          timeout: CLAIM_MS,
        });
      const { results } = await this.client.produce(rows[0].queue, post);
      for (const [i, result] of results.entries()) {
        if (result.replaced_other_task) this.log(replacedTaskWarning(rows[i].queue, rows[i].jobId));
      }
      for (const [i, { partition, offset, duplicate }] of results.entries()) {
        Object.assign(rows[i], {
          isStored: true,
          duplicateOf: duplicate && rows[i].hasChosenId ? `${partition}:${offset}` : undefined,
        });
      }
      // Rule 5.
      for (const [i, row] of replaces ? rows.entries() : []) {
        if (!results[i].duplicate) {
          again.delete(row.jobId);
          if (row.sentMs) this.#restored.set(queue, restored.add(row.jobId));
        } else if (restored.has(row.jobId)) again.set(row.jobId, row);
      }
    } catch (error) {
      const { status, message } = error as GatewayError;
      if (status !== 401 && status !== 403 && !(status === 0 && message.includes("ECONNREFUSED"))) {
        for (const row of rows) row.sentMs = row.claimedMs;
      }
      if (!(error instanceof GatewayError) || !ROW_ERRORS.includes(status)) throw error;
      if (rows.length === 1) return this.#hold(Object.assign(rows[0], { sentMs: null }), message);
      await this.#send(rows.slice(0, rows.length >> 1), headers);
      await this.#send(rows.slice(rows.length >> 1), headers);
    }
    for (const row of again.values()) {
      Object.assign(row, { isStored: undefined, key: randomUUID(), duplicateOf: undefined });
    }
    if (again.size > 0) await this.#send([...again.values()], headers);
  }
}
