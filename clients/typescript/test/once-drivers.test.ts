// `once` with each driver, on a pool of one connection.

import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knexOf, { type Knex } from "knex";
import { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect, type Transaction } from "kysely";
import type pg from "pg";
import postgres from "postgres";
import { type Database, Deferred, job, once, type RunningJob, type Transactional, type TransactionOf } from "queen-jobs";
import { runJob } from "queen-jobs/testing";
import { queryOf } from "../dist/drivers/database.js";
import { BOOK, booked, deadCodes, options, outcomesOf } from "./ledger.js";
import { pool, settled, until, withWorker } from "./support.js";
import { wired } from "./wire.js";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
type Drizzle = ReturnType<typeof drizzle>;
[true, true, true, true, true, true] satisfies [
  Same<TransactionOf<pg.Pool>, pg.PoolClient>,
  Same<TransactionOf<postgres.Sql>, postgres.TransactionSql>,
  Same<TransactionOf<Drizzle>, Parameters<Parameters<Drizzle["transaction"]>[0]>[0]>,
  Same<TransactionOf<Kysely<{ a: object }>>, Transaction<{ a: object }>>,
  Same<TransactionOf<Knex>, Knex.Transaction>,
  Same<TransactionOf<(run: Transactional<Date>) => Promise<void>>, Date>,
];

const addressOf = ({ options: { host, port, user, database } }: pg.Pool) => ({ host, port, user, database });

function postgresJs(like: pg.Pool, t: TestContext): postgres.Sql {
  const sql = postgres({ ...addressOf(like), max: 1, onnotice: () => {} });
  t.after(() => sql.end({ timeout: 0 }));
  return sql;
}

function knex(like: pg.Pool, t: TestContext): Knex {
  const db = knexOf({ client: "pg", connection: addressOf(like), pool: { min: 0, max: 1 }, log: { warn() {} } });
  t.after(() => db.destroy());
  return db;
}

const plugins = [new CamelCasePlugin({ upperCase: true }), new ParseJSONResultsPlugin()];

/** Each has the round trips of a job, without those of its handler. */
const DRIVERS = [
  ["pg", 2, (own: pg.Pool) => own],
  ["postgres.js", 6, postgresJs],
  ["Drizzle on pg", 4, (own: pg.Pool) => drizzle(own)],
  ["Drizzle on postgres.js", 6, (own: pg.Pool, t: TestContext) => drizzleOnPostgresJs(postgresJs(own, t))],
  ["Kysely", 4, (own: pg.Pool) => new Kysely<object>({ dialect: new PostgresDialect({ pool: own }), plugins })],
  ["Knex", 4, knex],
  ["a function", 5, (own: pg.Pool) => (run: Transactional<Database>) => drizzle(own).transaction(run)],
] as const;

/** Without QUEEN_LONG=1, the other drivers run only some of the tests. */
const mainOrLong = (driver: string) => ({
  skip: !["pg", "Drizzle on pg"].includes(driver) && process.env.QUEEN_LONG !== "1",
});

const book = async (tx: Database, queue: string, n: number) => queryOf(tx)(BOOK, [queue, String(n)]);
const send = async (tx: Database, text: string) => queryOf(tx)(text, []);

/** What a handler does in its first run, after it has booked. */
const MISHAPS: ((tx: Database, context: RunningJob) => unknown)[] = [
  () => Promise.reject(new Error("an error")),
  () => Promise.reject(new Deferred("a deferral", { delay: "1ms" })),
  (tx) => send(tx, "SELECT 'a swallowed error'::int").catch(() => {}),
  (tx) => send(tx, "ROLLBACK").then(() => assert.fail("after its own rollback")),
  // The constraint fails at the commit.
  (tx, { queue, payloadText }) => book(tx, queue, Number(payloadText)),
];

describe("once", { concurrency: 4 }, () => {
  for (const [driver, roundTrips, create] of DRIVERS) {
    async function open(t: TestContext) {
      const wire = await wired(t, { max: 1 });
      wire.pool.on("acquire", (client) => client.listenerCount("error") > 1 || client.on("error", () => {}));
      return { wire, source: create(wire.pool, t) };
    }

    test(`${driver}: each kind of failure rolls back, and the next attempt commits with its result`, async (t) => {
      const { source } = await open(t);
      const task = job(
        { ...options(), keepResult: true },
        once(source, async (n: number, tx, context) => {
          await book(tx, context.queue, n);
          if (context.attempt + context.deferrals === 1) await MISHAPS[n]?.(tx, context);
          return { runs: context.attempt + context.deferrals };
        }),
      );
      const ids = await task.enqueueMany(pool, [...MISHAPS.keys()]);
      const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
      assert.match(log, /has caught the error of a statement.*savepoint/);
      assert.deepEqual(await booked(task.queue), [...MISHAPS.keys()]);
      for (const id of ids) assert.equal((await task.result(pool, id)).value.runs, 2);
    });

    test(`${driver}: a handler that another one calls gets a savepoint of its transaction`, async (t) => {
      const { source } = await open(t);
      const inner = once(source, async (n: number, tx, context): Promise<number> => {
        context.signal.throwIfAborted();
        await book(tx, context.queue, n);
        if (n % 10 === 0) await inner(n + 1, context);
        if (n === 20) await send(tx, "SELECT 1 / 0");
        return n;
      });
      const outer = once(source, async (_: object, tx, context) => {
        const [, value] = await Promise.all([assert.rejects(inner(20, context)), inner(10, context)]);
        assert.equal(value, 10);
        await book(tx, context.queue, 1);
        if (context.attempt === 1) throw new Error("undo all");
      });
      const task = job(options(), outer);
      await assert.rejects(runJob(task, {}), /undo all/);
      await task.enqueue(pool, {});
      const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
      assert.deepEqual(await booked(task.queue), [1, 10, 11], log);
    });

    test(`${driver}: an inner handler must be awaited, and have its caller's context and source`, mainOrLong(driver), async (t) => {
      const { source } = await open(t);
      const inner = once(source, (n: number, tx, { queue }) => book(tx, queue, n));
      const outer = once(source, async (slip: string, _, context) => {
        if (slip === "no await") void inner(1, context);
        if (slip === "outer context") await once(source, () => inner(2, context))(undefined, context);
        if (slip === "other source") await once(pool, () => {})(undefined, context);
      });
      const task = job(options(1), outer);
      await task.enqueueMany(pool, ["no await", "outer context", "other source"]);
      const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
      for (const error of [/Put `await`/, /its direct caller/, /only one handler/]) assert.match(log, error);
      assert.deepEqual([await booked(task.queue), (await deadCodes(task.queue)).length], [[], 3]);
    });

    test(`${driver}: an early commit is a dead letter, whether the handler returns or throws`, mainOrLong(driver), async (t) => {
      const { source } = await open(t);
      const handler = once(source, async (n: number, tx, { queue }) => {
        await book(tx, queue, n);
        await ("commit" in tx ? tx.commit() : send(tx, "COMMIT"));
        if (n === 2) throw new Error("after the commit");
      });
      const task = job(options(), handler);
      await task.enqueueMany(pool, [1, 2]);
      await withWorker({ jobs: [task] }, () => settled(task.queue));
      assert.deepEqual(await deadCodes(task.queue), ["committed_early", "committed_early"]);
    });

    if (!driver.includes("postgres.js")) {
      test(`${driver}: a forgotten await fails the attempt, and stores nothing`, async (t) => {
        const { source } = await open(t);
        const handler = once(source, async (starts: number[], tx, { queue }) => {
          starts.forEach(async (start) => {
            for (const n of [0, 1, 2]) await book(tx, queue, start + n);
          });
        });
        const task = job(options(1), handler);
        await task.enqueueMany(pool, [[10], [20, 30]]);
        assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /Put `await`/);
        await assert.rejects(runJob(task, [40]), /Put `await`/);
        assert.deepEqual([await booked(task.queue), (await deadCodes(task.queue)).length], [[], 2]);
      });
    }

    test(`${driver}: runJob explains an ended or aborted transaction`, mainOrLong(driver), async (t) => {
      const { source } = await open(t);
      const handler = once(source, async (text: string, tx) => {
        await send(tx, text).catch(() => {});
        if (text.endsWith("throws")) throw new Error("after the commit");
      });
      const task = job(options(), handler);
      for (const text of ["COMMIT", "COMMIT AND CHAIN", "COMMIT -- throws", "ROLLBACK", "SELECT 1 / 0"]) {
        const expected = text.startsWith("SELECT") ? /in a savepoint/ : /committed early: it committed or rolled back/;
        let inTest: Promise<unknown> = Promise.resolve();
        const surround = once(source, (_, transaction) => {
          inTest = runJob(task, text, { transaction });
          return inTest;
        });
        await assert.rejects(surround(undefined, undefined as never));
        await assert.rejects(inTest, expected);
        await assert.rejects(runJob(task, text), expected);
      }
    });

    test(`${driver}: a cancelled handler loses its locks, and can write no more`, mainOrLong(driver), async (t) => {
      const { source } = await open(t);
      const handler = once(source, async (_: object, tx, { id, queue, signal }): Promise<void> => {
        const lock = `hashtext('${queue}')`;
        await send(tx, `SELECT pg_advisory_xact_lock(${lock})`);
        await book(tx, queue, 1);
        await task.cancel(pool, id);
        await until("the abort", () => signal.aborted);
        await pool.query(`SELECT pg_advisory_xact_lock(${lock})`);
        await book(tx, queue, 2).catch(() => {});
      });
      const task = job(options(), handler);
      const outcomes = outcomesOf(t, task.queue);
      await task.enqueue(pool, {});
      await withWorker({ jobs: [task] }, () => until("the end", () => outcomes.length));
      assert.deepEqual([outcomes, await booked(task.queue)], [["given_back"], []]);
    });

    test(`${driver}: a hanging inner handler frees its key, locks and connection, and writes nothing later`, async (t) => {
      const { source } = await open(t);
      let isAwake = false;
      let isHanging = false;
      const inner = once(source, async (_: object, tx, { queue }) => {
        isHanging = true;
        await until("the next job", () => isAwake);
        await book(tx, queue, 0).catch(() => {});
        isHanging = false;
      });
      const outer = once(source, async (n: number, tx, context) => {
        await send(tx, `SELECT pg_advisory_xact_lock(hashtext('${context.queue}'))`);
        await book(tx, context.queue, n);
        if (n === 1) return inner({}, context);
        isAwake = true;
        await until("the late write", () => !isHanging);
      });
      const task = job(options(1), outer);
      const hanging = job({ ...options(1), queue: task.queue, name: "hanging", timeout: "1s" }, outer);
      await hanging.enqueue(pool, 1, { key: "a" });
      await task.enqueue(pool, 2, { key: "a" });
      await withWorker({ jobs: [task, hanging], ordered: true }, () => settled(task.queue));
      assert.deepEqual(await booked(task.queue), [2]);
    });

    if (driver !== "a function") {
      test(`${driver}: a connection that is lost at the BEGIN costs no attempt, and is replaced`, async (t) => {
        const { source, wire } = await open(t);
        const task = job(options(1), once(source, (n: number, tx, { queue }) => book(tx, queue, n)));
        wire.losesBegin = true;
        await task.enqueue(pool, 1);
        const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
        assert.deepEqual([await booked(task.queue), wire.losesBegin], [[1], false], log);
      });
    }

    test(`${driver}: a job takes ${roundTrips} round trips, and is done if the answer to its commit is lost`, async (t) => {
      const { source, wire } = await open(t);
      const counts: number[] = [];
      const handler = once(source, async (_: object) => {
        if (counts.push(wire.roundTrips) === 3) wire.losesCommit = true;
      });
      const task = job(options(1), handler);
      const outcomes = outcomesOf(t, task.queue);
      await task.enqueueMany(pool, [{}, {}, {}]);
      const log = await withWorker({ jobs: [task], concurrency: 1 }, () => until("all", () => outcomes.length === 3));
      assert.deepEqual([outcomes, await deadCodes(task.queue)], [["done", "done", "done"], []]);
      assert.match(log, /although the answer was lost/);
      assert.equal(Number(counts[2]) - Number(counts[1]), roundTrips);
    });

    test(`${driver}: runJob uses a savepoint of the test's transaction, or else the source`, mainOrLong(driver), async (t) => {
      const { source } = await open(t);
      const handler = once(source, (n: number, tx, { queue }) => book(tx, queue, n));
      const task = job(options(), handler);
      const inTest = once(source, async (commits: boolean, transaction) => {
        await assert.rejects(runJob(task, 0.5, { transaction }));
        await runJob(task, commits ? 1 : 2, { transaction });
        if (!commits) throw new Error("roll back");
      });
      await inTest(true, undefined as never);
      await assert.rejects(inTest(false, undefined as never), /roll back/);
      await runJob(task, 3);
      assert.deepEqual(await booked(task.queue), [1, 3]);
    });
  }
});

describe("a silent connection frees its slot, and its place in the pool", { concurrency: true }, () => {
  for (const [driver, , create] of DRIVERS.filter(([name]) => ["pg", "Drizzle on pg", "Knex"].includes(name))) {
    for (const answer of ["isNew", "COMMIT"]) {
      test(`${driver}, at the answer ${answer}`, mainOrLong(driver), async (t) => {
        const wire = await wired(t, { max: 1 });
        const handler = once(create(wire.pool, t), async (n: number, tx, { queue }) => void (await book(tx, queue, n)));
        const task = job(options(1), handler);
        wire.silenceAt = answer;
        await task.enqueueMany(pool, [1, 2]);
        assert.match(await withWorker({ jobs: [task], concurrency: 1 }, () => settled(task.queue)), /gone silent/);
        assert.deepEqual(await booked(task.queue), [1, 2]);
      });
    }
  }
});
