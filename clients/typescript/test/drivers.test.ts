import assert from "node:assert/strict";
import { after, test } from "node:test";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { type Database, job } from "queen-jobs";
import { column, inTransaction, newQueue, pool, settled, url, withWorker } from "./support.js";

const { host, port, user, database } = new pg.Client(url);
const address = { host, port, user, database, max: 2, onnotice: () => {} };
const sql = postgres({ ...address, transform: postgres.camel });
// Drizzle changes how its client converts values.
const sqlOfDrizzle = postgres(address);
after(() => Promise.all([sql.end(), sqlOfDrizzle.end()]));

const plugins = [new CamelCasePlugin({ upperCase: true }), new ParseJSONResultsPlugin()];
const kysely = new Kysely<{ customer: { id: number } }>({ dialect: new PostgresDialect({ pool }), plugins });

/** Each commits if the action returns, and rolls back if it throws. */
const TRANSACTIONS: Record<string, (action: (transaction: Database) => Promise<void>) => Promise<unknown>> = {
  pg: (action) => inTransaction("COMMIT", action),
  "postgres.js": (action) => sql.begin((tx) => action(tx)),
  "Drizzle on pg": (action) => drizzle(pool).transaction((tx) => action(tx)),
  "Drizzle on postgres.js": (action) => drizzleOnPostgresJs(sqlOfDrizzle).transaction((tx) => action(tx)),
  Kysely: (action) => kysely.transaction().execute((tx) => action(tx)),
  "a function": (action) =>
    inTransaction("COMMIT", (client) => action(async (text, values) => (await client.query(text, values)).rows)),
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

  test(`${driver}: options, enqueueMany, state and cancel work`, async () => {
    const task = job<object>({ queue: newQueue(), name: "task" });
    let ids: string[] = [];
    await transaction(async (tx) => {
      assert.deepEqual(await task.enqueueMany(tx, []), []);
      ids = await task.enqueueMany(tx, [{ n: 1 }, { n: 2 }], { delay: "1h", headers: { a: 1 } });
      ids.push(await task.enqueue(tx, {}, { at: new Date(Date.now() + 86_400_000), unique: "one", key: "ada" }));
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

test("outside of a transaction, each driver stores the job at once", async () => {
  const task = job({ queue: newQueue(), name: "task" });
  for (const one of [pool, sql, drizzle(pool), kysely]) await task.enqueue(one);
  assert.deepEqual(await stored(task.queue), Array(4).fill({ job_type: "task", payload: {} }));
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
