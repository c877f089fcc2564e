import assert from "node:assert/strict";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knexOf from "knex";
import { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { type Database, flowState, job, PayloadError, sealFlow } from "queen-jobs";
import { z } from "zod";
import { column, newQueue, pool, settled, until, url, withWorker } from "./support.js";

const { host, port, user, database } = new pg.Client(url);
const address = { host, port, user, database, max: 2, onnotice: () => {} };
const sql = postgres({ ...address, transform: postgres.camel });
// Drizzle changes how its client converts values.
const sqlOfDrizzle = postgres(address);
const knex = knexOf({ client: "pg", connection: { host, port, user, database }, asyncStackTraces: true });
after(() => Promise.all([sql.end(), sqlOfDrizzle.end(), knex.destroy()]));

const plugins = [new CamelCasePlugin({ upperCase: true }), new ParseJSONResultsPlugin()];
const kysely = new Kysely<{ customer: { id: number } }>({ dialect: new PostgresDialect({ pool }), plugins });

async function onClient(action: (client: pg.PoolClient) => Promise<void>): Promise<void> {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await action(client);
    await client.query("COMMIT");
  } catch (error) {
    await client.query("ROLLBACK");
    throw error;
  } finally {
    client.release();
  }
}

/** Each commits if the action returns, and rolls back if it throws. */
const TRANSACTIONS: Record<string, (action: (transaction: Database) => Promise<void>) => Promise<unknown>> = {
  pg: onClient,
  "postgres.js": (action) => sql.begin((tx) => action(tx)),
  "Drizzle on pg": (action) => drizzle(pool).transaction((tx) => action(tx)),
  "Drizzle on postgres.js": (action) => drizzleOnPostgresJs(sqlOfDrizzle).transaction((tx) => action(tx)),
  Kysely: (action) => kysely.transaction().execute((tx) => action(tx)),
  Knex: (action) => knex.transaction((trx) => action(trx)),
  "a function": (action) =>
    onClient((client) => action(async (text, values) => (await client.query(text, values)).rows)),
};

const payload = { snake_case: "$1 ? ' \\ € 😀", camelCase: [1.5, 6.022e23, null, { yes: true }] };
const stored = (queue: string) => column("SELECT payload FROM queen.pop($1, batch => 9, max_partitions => 0)", queue);

for (const [driver, transaction] of Object.entries(TRANSACTIONS)) {
  test(`${driver}: a commit stores one job whose payload is an object, and a rollback none`, async () => {
    const task = job<object>({ queue: newQueue(), name: "task" });
    const undone = transaction(async (tx) => {
      await task.enqueue(tx, { undone: 1 });
      await task.enqueueMany(tx, [{ undone: 2 }, { undone: 3 }]);
      throw new Error("roll back");
    });
    await assert.rejects(undone, /roll back/);
    await transaction(async (tx) => {
      await assert.rejects(task.enqueue(tx, { big: 1n }), TypeError);
      await task.enqueue(tx, payload);
      assert.deepEqual(await stored(task.queue), []);
    });
    assert.deepEqual(await stored(task.queue), [{ job_type: "task", payload }]);
  });

  test(`${driver}: a rollback also undoes a call that is not awaited`, async () => {
    const task = job({ queue: newQueue(), name: "task", schema: z.object({}) });
    const kept = await task.enqueue(pool, {}, { delay: "1h" });
    const calls = [
      (tx: Database) => task.enqueue(tx, {}),
      (tx: Database) => task.enqueueMany(tx, Array(20).fill({})),
      (tx: Database) => task.cancel(tx, kept),
    ];
    for (const call of calls) {
      let ended: Promise<unknown> | undefined;
      const undone = transaction(async (tx) => {
        // A driver may refuse the statement because its transaction ends.
        ended = call(tx).catch(() => {});
        throw new Error("roll back");
      });
      await assert.rejects(undone, /roll back/);
      await ended;
    }
    assert.deepEqual([await stored(task.queue), await task.state(pool, kept)], [[], "scheduled"]);
  });

  test(`${driver}: the error of a refused job has its cause, but not the payload`, async () => {
    const task = job<object>({ queue: "no\tqueue", name: "task" });
    const failed = transaction((tx) => task.enqueue(tx, { secret: "sesame" }).then());
    const error = await failed.then(assert.fail as never, (error) => error);
    assert.equal((error.cause ?? error).code, "QN001");
    assert.doesNotMatch(
      [error.message, error.stack, inspect(error, { depth: 9 }), JSON.stringify(error)].join(),
      /sesame/,
    );
  });

  test(`${driver}: flows and results work`, async () => {
    const last = job({ queue: newQueue(), name: "last", keepResult: true }, (given: object, { complete }) =>
      transaction((tx) => complete(tx, given)),
    );
    let id = "";
    await transaction(async (tx) => {
      id = await last.openFlow(tx, payload);
      assert.equal((await flowState(tx, id))?.state, "open");
      assert.equal(await sealFlow(tx, id), true);
    });
    await withWorker({ jobs: [last] }, () => last.wait(pool, id, { timeout: "2m" }));
    await transaction(async (tx) => assert.deepEqual((await last.result(tx, id)).value, payload));
  });

  test(`${driver}: options, enqueueMany, state and cancel work`, async () => {
    const task = job<object>({ queue: newQueue(), name: "task" });
    let ids: string[] = [];
    await transaction(async (tx) => {
      assert.deepEqual(await task.enqueueMany(tx, []), []);
      ids = await task.enqueueMany(tx, [{ n: 1 }, { n: 2 }], { delay: "1h", headers: { a: 1 } });
      ids.push(await task.enqueue(tx, {}, { at: new Date(Date.now() + 86_400_000), uniquePerJob: "one", key: "ada" }));
    });
    await transaction(async (tx) => {
      for (const id of ids)
        assert.deepEqual([await task.state(tx, id), await task.cancel(tx, id)], ["scheduled", "cancelled"]);
    });
  });

  test(`${driver}: complete and firstTime commit with the transaction`, async () => {
    const seen: boolean[] = [];
    const task = job({ queue: newQueue(), name: "task" }, async (_: object, { complete, firstTime }) => {
      await transaction(async (tx) => {
        seen.push(await firstTime(tx), await firstTime(tx));
        await complete(tx);
        if (seen.length === 2) throw new Error("roll back");
      }).catch(() => {});
    });
    await task.enqueue(pool, {});
    await withWorker({ jobs: [task] }, () => settled(task.queue));
    assert.deepEqual(seen, [true, false, true, false]);
  });
}

test("outside a transaction, firstTime throws and records nothing, with each driver", async (t) => {
  const client = await pool.connect();
  t.after(() => client.release());
  const query: Database = (text, values) => pool.query(text, values);
  const sources = [pool, client, sql, drizzle(pool), drizzleOnPostgresJs(sqlOfDrizzle), kysely, knex, query];
  const seen: unknown[] = [];
  const task = job({ queue: newQueue(), name: "task" }, async (_, { firstTime }) => {
    for (const source of sources) {
      seen.push(await firstTime(source).catch((error) => /needs an open transaction/.test(error) && "refused"));
    }
    await onClient(async (tx) => void seen.push(await firstTime(tx)));
  });
  await task.enqueue(pool);
  await withWorker({ jobs: [task] }, () => settled(task.queue));
  assert.deepEqual(seen, [...sources.map(() => "refused"), true]);
});

test("each call starts its statement before it returns, also if the driver waits for `then`", async () => {
  const started: boolean[] = [];
  const task = job({ queue: newQueue(), name: "task", schema: z.object({}) }, async (_, context) => {
    const calls: ((tx: Database) => Promise<unknown>)[] = [
      (tx) => task.enqueue(tx, {}, { delay: "1h" }),
      (tx) => task.enqueueMany(tx, [{}, {}], { delay: "1h" }),
      (tx) => task.state(tx, context.id),
      context.firstTime,
      context.complete,
      (tx) => task.cancel(tx, context.id),
    ];
    for (const call of calls) {
      let answer: Promise<unknown> | undefined;
      const ended = call((text, values) => ({
        // biome-ignore lint/suspicious/noThenProperty: the queries of Drizzle, postgres.js and Prisma are like this.
        then(resolve, reject) {
          answer = pool.query(text, values);
          return answer.then(resolve, reject);
        },
      }));
      started.push(answer !== undefined);
      // A pool has no transaction for `firstTime`.
      await (call === context.firstTime ? ended.catch(() => {}) : ended);
    }
  });
  await task.enqueue(pool, {});
  await withWorker({ jobs: [task] }, () => until("all calls", () => started.length === 6));
  assert.deepEqual(started, Array(6).fill(true));
});

test("an asynchronous schema checks each payload before any is stored", async () => {
  const task = job({ queue: newQueue(), name: "task", schema: z.number().refine(async (n) => n > 0) });
  await assert.rejects(task.enqueueMany(pool, [1, -1, -2]), PayloadError);
  await task.enqueue(pool, 3);
  assert.deepEqual(await stored(task.queue), [{ job_type: "task", payload: 3 }]);
});

test("outside of a transaction, each driver stores the job at once", async () => {
  const task = job({ queue: newQueue(), name: "task" });
  for (const one of [pool, sql, drizzle(pool), kysely, knex]) await task.enqueue(one);
  assert.deepEqual(await stored(task.queue), Array(5).fill({ job_type: "task", payload: {} }));
});

test("what is no database is a TypeError", async () => {
  const task = job<object>({ queue: newQueue(), name: "task" });
  const wrong = [
    undefined,
    null,
    url,
    {},
    { to: "ada" },
    Promise.resolve(pool),
    () => {},
    async () => [],
    kysely.transaction(),
  ];
  for (const value of wrong) await assert.rejects(task.enqueue(value as never, {}), TypeError);
});
