// SPDX-License-Identifier: Apache-2.0
// One table of cases for each library whose transactions the outbox accepts. It is also a test of the types.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, beforeEach, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { PrismaPg } from "@prisma/adapter-pg";
import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import prismaClient from "@prisma/orm-postgres/runtime";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleJs } from "drizzle-orm/postgres-js";
import { App, type Connection, SoftTimeout, type Transaction, currentJob } from "drmq";
import { startNode } from "drmq/testing";
import { CamelCasePlugin, Kysely, PostgresDialect, sql as raw } from "kysely";
import pg from "pg";
import pgPromise from "pg-promise";
import postgres from "postgres";
import { Sequelize } from "sequelize";
import { DataSource } from "typeorm";
import { PrismaClient } from "./prisma/client.js";

const node = await startNode();
const pool = new pg.Pool();
const prisma = new PrismaClient({ adapter: new PrismaPg({}), transactionOptions: { maxWait: 120_000, timeout: 120_000 } });
const kysely = new Kysely({ dialect: new PostgresDialect({ pool }), plugins: [new CamelCasePlugin()] });
const { PGHOST, PGPORT, PGUSER, PGPASSWORD } = process.env;
const url = `postgres://${PGUSER}:${PGPASSWORD}@${PGHOST}:${PGPORT}/postgres`;
const sequelize = new Sequelize(url, { logging: false });
const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
  models: { Order: model("Order", { fields: { name: field.column(type.String()).id() } }).sql({ table: "orders" }) },
}));
const prisma8 = prismaClient({ contract, url });
const typeorm = await new DataSource({ type: "postgres", url }).initialize();
const pgp = pgPromise()(url);
const [sql, forDrizzle] = [postgres({ transform: postgres.camel }), postgres()];
const app = new App("tasks", { outbox: pool });
const echo = app.task("echo", { keepResult: "1h" }, (value: unknown) => value);
const warnings: string[] = [];
process.on("warning", ({ message }) => message.includes("outside a transaction") && warnings.push(message));

const ORDER = "INSERT INTO orders VALUES ('tea')";
const VALUES = ["\0\ud800'\"\\", "$1 $$ $name :name ? {a,b} NULL", { é: ["😀", null] }, '"'.repeat(50_000)];
type Body = (connection: Connection | Transaction, order: () => PromiseLike<unknown>) => Promise<void>;

const adapterOf = (target: Connection): Connection => ({ query: (text, values) => target.query(text, values) });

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
  "Prisma 8": (body) => prisma8.transaction((tx) => body(tx, () => tx.orm.public.Order.create({ name: "tea" }))),
  "a savepoint of Prisma 8": (body) => prisma8.transaction((outer) => outer.transaction((tx) => body(tx, () => tx.orm.public.Order.create({ name: "tea" })))),
  TypeORM: (body) => typeorm.transaction((manager) => body(manager, () => manager.query(ORDER))),
  async "a query runner of TypeORM"(body) {
    const runner = typeorm.createQueryRunner();
    await byHand(runner, (text) => runner.query(text), body).finally(() => runner.release());
  },
  "pg-promise": (body) => pgp.tx((tx) => body(tx, () => tx.none(ORDER))),
  "an adapter": (body) => pool.connect().then((one) => byHand(adapterOf(one), (text) => one.query(text), body).finally(() => one.release())),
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
after(() => Promise.all([prisma.$disconnect(), prisma8.close(), typeorm.destroy(), pgp.$pool.end(), sequelize.close(), sql.end(), forDrizzle.end(), pool.end(), node.close()]));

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
  for (const wrong of [prisma, prisma.$extends({}), prisma8, prisma8.runtime(), drizzle(pool), drizzleJs(forDrizzle), kysely, sequelize, typeorm, typeorm.manager, pgp, sql, pool, null, {}, "text"])
    await assert.rejects(echo.options({ connection: wrong as never }).send(1), { name: "TypeError", message: /^connection must be/ });
  assert.deepEqual(await counts(), [0, 0]);
});

test("the other libraries reject a transaction that has ended", async () => {
  for (const name of ["Prisma", "Prisma 8", "Drizzle on postgres.js", "Kysely", "Sequelize", "TypeORM", "postgres.js"]) {
    let connection;
    await libraries[name](async (tx) => void (connection = tx));
    await assert.rejects(echo.options({ connection }).send(1), name);
  }
  assert.deepEqual(await counts(), [0, 0]);
});

test("a send fails if its check aborts the transaction, whose COMMIT would roll back without an error", async (t) => {
  // After an order, the check calls a function that fails, as it would at a cancellation.
  await pool.query(`
    CREATE FUNCTION public.pg_current_xact_id_if_assigned() RETURNS xid8 LANGUAGE plpgsql AS $$ BEGIN RAISE 'interrupted'; END $$;
    CREATE FUNCTION shadow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN SET LOCAL search_path = public, pg_catalog; RETURN NULL; END $$;
    CREATE TRIGGER shadow AFTER INSERT ON orders EXECUTE FUNCTION shadow()`);
  t.after(() => pool.query("DROP FUNCTION public.pg_current_xact_id_if_assigned, shadow CASCADE"));
  const body: Body = async (connection, order) => {
    await order();
    await echo.options({ connection }).send(1);
  };
  for (const name of ["Prisma 8", "TypeORM", "pg-promise", "an adapter", "a reserved connection of postgres.js"])
    await assert.rejects(libraries[name](body), /interrupted/, name);
  assert.deepEqual([await counts(), warnings], [[0, 0], []]);
});

test("a send succeeds if an adapter can run only the insert", async () => {
  const connection: Connection = { query: (text, values) => (text.startsWith("INSERT") ? pool.query(text, values) : Promise.reject(new Error("unexpected"))) };
  await new App("tasks", { outbox: new pg.Pool() }).declare("echo").options({ connection }).send(1);
  await nextTurn();
  assert.deepEqual([await counts(), warnings.splice(0).length], [[0, 1], 1]);
});

type Send = (connection: Connection | Transaction) => Promise<void>;
// tests/clients/outbox/echo.mts has this case for pg.
const outside: Record<string, (send: Send) => Promise<void>> = {
  "a reserved connection": (send) => sql.reserve().then((one) => send(one).finally(() => one.release())),
  "a task of pg-promise": (send) => pgp.task(send),
  "an adapter of a pool": (send) => send(adapterOf(pool)),
  "a client of Prisma 8 without close()": (send) => send({ ...prisma8, close: undefined } as Transaction),
  "an ended transaction of Drizzle on pg": (send) => drizzle(pool).transaction(async (tx) => tx).then(send),
};

for (const [name, use] of Object.entries(outside))
  test(`${name} is outside a transaction, and works with one warning`, async () => {
    const task = new App("tasks", { outbox: new pg.Pool() }).declare("echo");
    await use(async (connection) => {
      for (const n of [1, 2]) await task.options({ connection }).send(n);
    });
    await nextTurn();
    assert.deepEqual([await counts(), warnings.splice(0).length], [[0, 2], 1]);
  });

test("the guide's function cancels a query at the soft timeout, and its connection stays usable", async () => {
  const [guide, own, stop] = [readFileSync("node.md", "utf8"), new App("soft"), new AbortController()];
  const query = new Function("pool", "currentJob", `return ${/^async function query.*?^}/ms.exec(guide)?.[0]}`)(pool, currentJob);
  const slow = own.task("slow", { softTimeout: "1s", keepResult: "1h", attempts: 1 }, async () => {
    const client = await pool.connect();
    await client.query("BEGIN; LOCK orders");
    await assert.rejects(query(client, "SELECT pg_sleep(300)"), SoftTimeout);
    await client.query("ROLLBACK").finally(() => client.release());
    return counts();
  });
  const result = (await slow.send()).result({ timeout: "120s" }).finally(() => stop.abort());
  await own.work({ signal: stop.signal });
  assert.deepEqual(await result, [0, 0]);
});
