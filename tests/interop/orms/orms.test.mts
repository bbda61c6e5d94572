// SPDX-License-Identifier: Apache-2.0
// One table of cases for each library whose transactions the outbox accepts. It is also a test of the types.
import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { PrismaPg } from "@prisma/adapter-pg";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleJs } from "drizzle-orm/postgres-js";
import { App, type Connection, type Transaction } from "drmq";
import { startNode } from "drmq/testing";
import { CamelCasePlugin, Kysely, PostgresDialect, sql as raw } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { Sequelize } from "sequelize";
import { PrismaClient } from "./prisma/client.js";

const node = await startNode();
const pool = new pg.Pool();
const prisma = new PrismaClient({ adapter: new PrismaPg({}), transactionOptions: { maxWait: 120_000, timeout: 120_000 } });
const kysely = new Kysely({ dialect: new PostgresDialect({ pool }), plugins: [new CamelCasePlugin()] });
const { PGHOST, PGPORT, PGUSER, PGPASSWORD } = process.env;
const sequelize = new Sequelize(`postgres://${PGUSER}:${PGPASSWORD}@${PGHOST}:${PGPORT}/postgres`, { logging: false });
const [sql, forDrizzle] = [postgres({ transform: postgres.camel }), postgres()];
const app = new App({ outbox: pool });
const echo = app.task("echo", { keepResult: "1h" }, (value: unknown) => value);
const warnings: string[] = [];
process.on("warning", ({ message }) => message.includes("outside a transaction") && warnings.push(message));

const ORDER = "INSERT INTO orders VALUES ('tea')";
const VALUES = ["\0\ud800'\"\\", "$1 $$ $name :name ? {a,b} NULL", { é: ["😀", null] }, '"'.repeat(50_000)];
type Body = (connection: Connection | Transaction, order: () => PromiseLike<unknown>) => Promise<void>;

async function byHand(connection: Connection | Transaction, run: (text: string) => Promise<unknown>, body: Body): Promise<void> {
  await run("BEGIN");
  await body(connection, () => run(ORDER)).then(() => run("COMMIT"), (error) => run("ROLLBACK").then(() => Promise.reject(error)));
}

/** The outer transaction commits, even if its savepoint is rolled back. */
async function nested<T>(outer: (body: (tx: T) => Promise<void>) => Promise<unknown>, inner: (tx: T) => Promise<unknown>): Promise<void> {
  let result: Promise<unknown> | undefined;
  await outer(async (tx) => void (await (result = inner(tx)).catch(() => {})));
  await result;
}

const libraries: Record<string, (body: Body) => Promise<unknown>> = {
  Prisma: (body) => prisma.$transaction((tx) => body(tx, () => tx.orders.create({ data: { name: "tea" } }))),
  "Prisma with an extension": (body) => prisma.$extends({}).$transaction((tx) => body(tx, () => tx.$executeRawUnsafe(ORDER))),
  "Drizzle on pg": (body) => drizzle(pool).transaction((tx) => body(tx, () => tx.execute(ORDER))),
  "Drizzle on postgres.js": (body) => drizzleJs(forDrizzle).transaction((tx) => body(tx, () => tx.execute(ORDER))),
  Kysely: (body) => kysely.transaction().execute((tx) => body(tx, () => raw.raw(ORDER).execute(tx))),
  Sequelize: (body) => sequelize.transaction((transaction) => body(transaction, () => sequelize.query(ORDER, { transaction }))),
  "postgres.js": (body) => sql.begin((tx) => body(tx, () => tx.unsafe(ORDER))),
  "a savepoint of postgres.js": (body) => nested<postgres.TransactionSql>((run) => sql.begin(run), (outer) => outer.savepoint((tx) => body(tx, () => tx.unsafe(ORDER)))),
  "a reserved connection of postgres.js": (body) => sql.reserve().then((one) => byHand(one, (text) => one.unsafe(text), body).finally(() => one.release())),
  pg: (body) => pool.connect().then((one) => byHand(one, (text) => one.query(text), body).finally(() => one.release())),
};

const counts = () => Promise.all(["orders", "drmq_outbox"].map(async (table) => (await pool.query(`SELECT FROM ${table}`)).rowCount));
beforeEach(() => pool.query("DELETE FROM orders; DELETE FROM drmq_outbox"));
after(() => Promise.all([prisma.$disconnect(), sequelize.close(), sql.end(), forDrizzle.end(), pool.end(), node.close()]));

for (const [name, transaction] of Object.entries(libraries))
  for (const isFirst of [true, false])
    test(`${name}, with the send as the ${isFirst ? "first" : "last"} statement`, async () => {
      let check = async (): Promise<void> => assert.fail();
      const body: Body = async (connection, order) => {
        if (!isFirst) await order();
        const task = echo.options({ connection, headers: { note: '"\\' } });
        const jobs = [await task.send(0), ...(await task.sendMany(VALUES.map((value) => [value]))), ...(await task.sendMany([]))];
        const batch = await task.batch([1, 2]);
        if (isFirst) await order();
        assert.deepEqual(await counts(), [0, 0]);
        check = async () => {
          assert.deepEqual(await Promise.all(jobs.map((job) => job.result({ timeout: "120s" }))), [0, ...VALUES]);
          assert.equal((await batch.wait({ timeout: "120s" })).succeeded, 2);
        };
      };
      await assert.rejects(transaction((...args) => body(...args).then(() => Promise.reject(new Error("out of stock")))), /out of stock/);
      assert.deepEqual(await counts(), [0, 0]);
      await transaction(body);
      assert.deepEqual(await counts(), [1, VALUES.length + 2]);
      const stop = new AbortController();
      await Promise.all([app.work({ signal: stop.signal }), check().finally(() => stop.abort())]);
      assert.deepEqual(warnings, []);
    });

test("a database client in place of its transaction is an error", async () => {
  for (const wrong of [prisma, prisma.$extends({}), drizzle(pool), drizzleJs(forDrizzle), kysely, sequelize, sql, pool, null, {}, "text"])
    await assert.rejects(echo.options({ connection: wrong as never }).send(1), { name: "TypeError", message: /^connection must be/ });
  assert.deepEqual(await counts(), [0, 0]);
});

// tests/clients/outbox/echo.mts has this case for pg.
test("a reserved connection outside a transaction works, with one warning", async () => {
  const connection = await sql.reserve();
  for (const n of [1, 2]) await echo.options({ connection }).send(n);
  connection.release();
  await nextTurn();
  assert.deepEqual([await counts(), warnings.length], [[0, 2], 1]);
});
