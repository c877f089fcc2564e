// The rules of `once` that do not depend on the driver, and the slips of the manual steps.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import knexOf from "knex";
import pg from "pg";
import postgres from "postgres";
import { Fatal, job, once, publish, Subscriber, type Transactional } from "queen-jobs";
import { z } from "zod";
import { TRANSACTION_STATUS } from "../dist/once/statements.js";
import { Connection } from "../dist/worker/connection/connection.js";
import { BOOK, booked, deadCodes, options, outcomesOf } from "./ledger.js";
import {
  column,
  inTransaction,
  newQueue,
  pool,
  settled,
  subscribeUntil,
  until,
  url,
  withLogin,
  withWorker,
} from "./support.js";

const MARK = "SELECT queen.process_once($1, $2, $3)";

// Some handlers use the pool while they hold a client of it.
pool.options.max = 10;

describe("once", { concurrency: 3 }, () => {
  test("lets a handler keep its manual steps, also behind a wrapper", async () => {
    const task = job(
      { ...options(), schema: z.string().transform(Number), keepResult: true },
      once(pool, async (n, tx, { queue, firstTime, complete, progress }) => {
        if (await firstTime(tx)) await tx.query(BOOK, [queue, n satisfies number]);
        progress("booked");
        await complete(tx, "passed");
        return "returned";
      }),
    );
    const wrapped = task.handle((n, context) => task.handler?.(n, { ...context }) as Promise<string>);
    const ids = await task.enqueueMany(pool, ["1", "2"]);
    await withWorker({ jobs: [wrapped] }, () => settled(task.queue));
    const { value, progress } = await task.result(pool, ids[1] ?? "");
    assert.deepEqual([await booked(task.queue), value, progress], [[1, 2], "passed", "booked"]);
  });

  test("rolls back and skips if another transaction marks the job meanwhile", async (t) => {
    const task = job(
      options(1),
      once(pool, async (_, tx, { queue, name, idempotencyKey }) => {
        await tx.query(BOOK, [queue, 1]);
        await pool.query(MARK, [name, idempotencyKey, "__QUEUE_MODE__"]);
      }),
    );
    const outcomes = outcomesOf(t, task.queue);
    await task.enqueue(pool);
    assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /skipped: it was done before/);
    assert.deepEqual([outcomes, await booked(task.queue)], [["done"], []]);
  });

  test("gives a handler that changes its role a fresh payload, also if it is wrapped anew for each job", async () => {
    const task = job(options(1), (payload: number[], context) =>
      once(pool, async (items: number[], tx) => {
        for (const n of items.splice(0)) await tx.query(BOOK, [context.queue, n]);
        await tx.query("SET LOCAL ROLE pg_monitor");
      })(payload, context),
    );
    await task.enqueue(pool, [1, 2]);
    await withWorker({ jobs: [task] }, () => settled(task.queue));
    assert.deepEqual(await booked(task.queue), [1, 2]);
  });

  test("gives a batch fresh events if another transaction marks one meanwhile", async () => {
    const queue = newQueue();
    const ids: string[] = [];
    for (const n of [0, 1]) ids.push(await publish(pool, queue, { type: "Paid", n }, { key: 7 }));
    const subscriber = new Subscriber({ queue, group: "ledger" }).onBatch(
      { type: "Paid", size: 9, schema: z.object({ n: z.number() }) },
      once(pool, async (events, tx) => {
        for (const event of events) await tx.query(BOOK, [queue, event.n++]);
        await pool.query(MARK, ["event", ids[0], "ledger"]);
      }),
    );
    await subscribeUntil(subscriber, async () => (await booked(queue)).length);
    assert.deepEqual(await booked(queue), [1]);
  });

  test("types the events of a handler without a schema", () => {
    new Subscriber({ queue: newQueue(), group: "ledger" })
      .on("A", once(pool, (event, tx, { key }) => tx.query(BOOK, [key, event.n])))
      .on("B", once(pool, (event: { n: number }, tx, { key }) => tx.query(BOOK, [key, event.n + 1])))
      .on({ type: "C", schema: z.object({ n: z.number() }) }, ({ n }) => n + 1)
      .onBatch({ type: "D", size: 9 }, once(pool, (events, tx, { batch }) => tx.query(BOOK, [batch, events[0]?.n])));
  });

  test("uses an attempt if its transaction misses a lease that lasts", async (t) => {
    const handler = once(pool, (_, tx) => tx.query("SELECT set_config('queen.tenant', gen_random_uuid()::text, true)"));
    const task = job(options(), handler);
    const outcomes = outcomesOf(t, task.queue);
    await task.enqueue(pool, undefined);
    const log = await withWorker({ jobs: [task] }, () => until("two attempts", () => outcomes.length > 1));
    assert.deepEqual(outcomes, ["retry", "dead"]);
    assert.match(log, /although its lease lasts/);
  });

  test("does not complete a batch of which it has got only a part", async () => {
    const queue = newQueue();
    for (const n of [0, 1, 2]) await publish(pool, queue, { type: "Paid", n }, { key: 7 });
    const bookOne = once(pool, ({ n }: { n: number }, tx) => tx.query(BOOK, [queue, n]));
    const subscriber = new Subscriber({ queue, group: "ledger" });
    subscriber.onBatch({ type: "Paid", size: 9, schema: z.object({ n: z.number() }) }, async (events, context) => {
      for (const event of events) await bookOne(event, context);
    });
    await subscribeUntil(subscriber, () => settled(queue).then(() => true));
    assert.deepEqual(await booked(queue), [0, 1, 2]);
  });

  for (const commitsEarly of [false, true]) {
    test(`gives a batch only its new events${commitsEarly ? ", which an early commit makes dead letters" : ""}`, async () => {
      const queue = newQueue();
      const ids: string[] = [];
      for (const n of [0, 1, 2]) ids.push(await publish(pool, queue, { type: "Paid", n }, { key: 7, headers: { n } }));
      await pool.query(MARK, ["event", ids[0], "ledger"]);
      const seen: unknown[] = [];
      const subscriber = new Subscriber({ queue, group: "ledger" }).onBatch(
        { type: "Paid", size: 9, schema: z.object({ n: z.number() }) },
        once(pool, async (events, tx, { batch, id, payloadText }) => {
          seen.push(id, JSON.parse(payloadText).length, ...batch);
          for (const { n } of events) await tx.query(BOOK, [queue, n]);
          if (commitsEarly) await tx.query("COMMIT");
        }),
      );
      await subscribeUntil(subscriber, () => seen.length);
      const batch = [1, 2].map((n) => ({ id: ids[n], idempotencyKey: ids[n], key: "7", type: "Paid", headers: { n } }));
      assert.deepEqual(seen, [ids[1], 2, ...batch]);
      assert.deepEqual(await booked(queue), [1, 2]);
      assert.deepEqual(await deadCodes(queue), commitsEarly ? ["committed_early", "committed_early"] : []);
    });
  }

  test("waits for a connection beyond the timeouts of the pool and the job, until the worker stops", async (t) => {
    const { host, port, user, database } = new pg.Client(url);
    const address = { host, port, user, database };
    const small = new pg.Pool({ ...address, max: 1 });
    const knex = knexOf({ client: "pg", connection: address, pool: { min: 0, max: 1 }, log: { warn() {} } });
    const postgresJs = postgres({ ...address, max: 1 });
    const held = await Promise.all([small.connect(), knex.transaction(), postgresJs.reserve()]);
    t.after(async () => {
      await Promise.all([held[0].release(), held[1].rollback(), held[2].release()]);
      await Promise.all([small.end(), knex.destroy(), postgresJs.end()]);
    });
    // They would also have limited the logins.
    small.options.connectionTimeoutMillis = 20;
    knex.client.pool.acquireTimeoutMillis = 20;
    Object.assign(postgresJs.options, { queue_timeout: 0.02 });
    const common = { ...options(1), timeout: "1s" } as const;
    const handlers = [small, knex, postgresJs].map((source) => once(source, () => {}));
    const jobs = handlers.map((handler, index) => job({ ...common, name: `task ${index}` }, handler));
    const outcomes = outcomesOf(t, common.queue);
    for (const task of jobs) await task.enqueue(pool);
    await withWorker({ jobs }, async (lines) => {
      await until("the warnings", () => lines.filter((line) => line.includes("waiting for a connection")).length === 3);
      await sleep(1200);
    });
    assert.deepEqual(outcomes, Array(3).fill("given_back"));
  });

  test("commits nothing after a timeout, and nothing that a handler sends after its end", async () => {
    let kept: pg.PoolClient | undefined;
    const handler = once(pool, async (_: object, tx, { queue, signal }) => {
      await tx.query(BOOK, [queue, 1]);
      await until("the timeout", () => signal.aborted);
    });
    const task = job({ ...options(1), timeout: "200ms" }, handler);
    await task.enqueue(pool, {});
    await withWorker({ jobs: [task] }, () => settled(task.queue));
    await once(pool, (_, tx) => {
      kept = tx;
    })(undefined, undefined as never);
    await assert.rejects(async () => kept?.query(BOOK, [task.queue, 2]), /has ended/);
    assert.deepEqual([await booked(task.queue), await deadCodes(task.queue)], [[], ["retries_exhausted"]]);
  });

  for (const isolationLevel of ["repeatable read", "serializable"] as const) {
    test(`commits a handler that outlasts a renewal of its lease in ${isolationLevel}`, async () => {
      const handler = once(
        (run) => drizzle(pool).transaction(run, { isolationLevel }),
        async (_: object, tx, { queue }) => {
          await tx.execute(sql`INSERT INTO ledger VALUES (${queue}, 1)`);
          await sleep(2500);
        },
      );
      const task = job(options(), handler);
      await task.enqueue(pool, {});
      const log = await withWorker({ jobs: [task], lease: "6s" }, () => settled(task.queue));
      assert.deepEqual(await booked(task.queue), [1], log);
    });
  }

  test("frees the locks of an unknown driver, also in a statement within a savepoint", async () => {
    const source = (run: Transactional<{ client: pg.PoolClient }>) =>
      inTransaction("COMMIT", (client) => run({ client }, (text, values) => client.query(text, values)));
    let isFreed = false;
    const handler = once(source, async (_: object, { client }, { id, queue }): Promise<void> => {
      const lock = `SELECT pg_advisory_xact_lock(hashtext('${queue}'))`;
      await client.query(`${lock}; SAVEPOINT inside`);
      await Promise.allSettled([client.query("SELECT pg_sleep(150)"), task.cancel(pool, id)]);
      await pool.query(lock);
      await client.query(BOOK, [queue, 1]).catch(() => {});
      isFreed = true;
    });
    const task = job(options(), handler);
    await task.enqueue(pool, {});
    await withWorker({ jobs: [task] }, () => until("the lock", () => isFreed));
    assert.deepEqual(await booked(task.queue), []);
  });

  test("refuses a source without a transaction of its own", async () => {
    const client = new pg.Client(url);
    for (const source of [client, drizzle(client), url, undefined, {}]) {
      assert.throws(() => once(source as never, () => {}), TypeError);
    }
    await client.connect();
    const sources = [
      (run: Transactional<pg.Pool>) => run(pool),
      (run: Transactional<pg.Client>) => drizzle(client).transaction(() => run(client)),
    ];
    for (const [completed, source] of sources.entries()) {
      const handler = once(source, (n: number, tx, { queue }) => tx.query(BOOK, [queue, n]));
      const task = job(options(1), handler);
      await task.enqueueMany(pool, [1, 2]);
      assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /must open a transaction/);
      assert.equal((await booked(task.queue)).length, completed);
      assert.deepEqual(await deadCodes(task.queue), Array(2 - completed).fill("retries_exhausted"));
    }
    await client.end();
  });
});

test("once says which of its arguments is missing", () => {
  assert.throws(() => once(async () => {}, undefined as never), /source of connections is missing/);
  assert.throws(() => once(pool, undefined as never), /needs a function/);
});

test("an early commit is filed after an outage", async (t) => {
  const { fetch } = Connection.prototype;
  let failures = 3;
  t.mock.method(Connection.prototype, "fetch", async function (this: Connection, ...values: Parameters<typeof fetch>) {
    if (values[0] !== TRANSACTION_STATUS || failures-- <= 0) return fetch.apply(this, values);
    await sleep(700);
    throw new Error("no connection");
  });
  const handler = once(pool, (_: object, tx) => tx.query("COMMIT").then(() => assert.fail("after the commit")));
  const task = job(options(1), handler);
  await task.enqueue(pool, {});
  await withWorker({ jobs: [task] }, () => settled(task.queue));
  assert.deepEqual(await deadCodes(task.queue), ["committed_early"]);
});

test("the parameters of a failed statement reach neither the log nor the dead letter", async () => {
  const handler = once(drizzle(pool), (name: string, tx) => tx.execute(sql`INSERT INTO missing VALUES (${name})`));
  const task = job(options(1), handler);
  await task.enqueue(pool, "sesame\n    at sesame");
  const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
  assert.match(log, /params: \[REDACTED]\n {4}at .*"missing" does not exist/s);
  assert.match(String(await column("SELECT error FROM queen.dlq($1)", task.queue)), /"missing" does not exist/);
  assert.doesNotMatch(log + (await column("SELECT error FROM queen.dlq($1)", task.queue)), /sesame/);
});

test("a replay keeps the idempotency key and the scheduled time, but a job that looks like one has its own", async () => {
  const seen: unknown[] = [];
  const task = job(options(), (_, { idempotencyKey, scheduledFor }) => {
    if (seen.push([idempotencyKey, scheduledFor]) === 1) throw new Fatal("not now");
  });
  const time = "2026-03-01T00:00:00Z";
  const id = await task.enqueue(pool, undefined, { transactionId: `cron:invoices:${time}` });
  await withWorker({ jobs: [task] }, async () => {
    await settled(task.queue);
    await pool.query("SELECT queen.dlq_move_v1(id) FROM queen.dlq($1)", [task.queue]);
    await until("the replay", () => seen.length === 2);
    const other = await task.enqueue(pool, undefined, { transactionId: "repair:1", headers: { "x-causation-id": id } });
    await until("the other job", () => seen.length === 3);
    assert.deepEqual(seen, [...Array(2).fill([id, new Date(time)]), [other, undefined]]);
  });
});

test("once says what it needs if its database lacks queen's functions", async (t) => {
  await pool.query("ALTER FUNCTION queen.begin_once RENAME TO hidden");
  t.after(() => pool.query("ALTER FUNCTION queen.hidden RENAME TO begin_once"));
  const task = job(options(1), once(pool, () => {}));
  await task.enqueue(pool);
  assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /`once` needs connections to the database of the queue/);
});

test("a login that may not ask for a job's first message knows a replay by its header", async (t) => {
  await pool.query("REVOKE ALL ON FUNCTION queen.original_message FROM queen_consumer");
  t.after(() => pool.query("GRANT EXECUTE ON FUNCTION queen.original_message TO queen_consumer"));
  const keys: string[] = [];
  const task = job(options(1), (_, { idempotencyKey }) => void keys.push(idempotencyKey));
  const id = await task.enqueue(pool);
  await task.enqueue(pool, undefined, { transactionId: "dlq:1", headers: { "x-causation-id": id } });
  await withLogin(["queen_consumer"], (login) => withWorker({ jobs: [task] }, () => settled(task.queue), login));
  assert.deepEqual(keys, [id, id]);
});

test("if the function that names a job's first message is missing, the worker says so and does not guess", async (t) => {
  await pool.query("ALTER FUNCTION queen.original_message RENAME TO hidden");
  t.after(() => pool.query("ALTER FUNCTION queen.hidden RENAME TO original_message"));
  let runs = 0;
  const task = job(options(1), () => void runs++);
  await task.enqueue(pool, undefined, { transactionId: "dlq:1" });
  const warning = /cannot tell which jobs are replays.*ALTER EXTENSION queen UPDATE/;
  await withWorker({ jobs: [task] }, (lines) => until("the warning", () => lines.some((line) => warning.test(line))));
  assert.equal(runs, 0);
});

test("an undone completion uses an attempt, so the second one is a dead letter", async (t) => {
  let runs = 0;
  const task = job(options(), (_, { complete }) => inTransaction(++runs < 3 ? "ROLLBACK" : "COMMIT", complete));
  const healthy = job({ ...options(1), name: "healthy" }, (_, { complete }) => inTransaction("COMMIT", complete));
  const outcomes = [outcomesOf(t, task.queue), outcomesOf(t, healthy.queue)];
  await task.enqueue(pool);
  await healthy.enqueueMany(pool, [undefined, undefined]);
  const log = await withWorker({ jobs: [task, healthy] }, () => Promise.all([task.queue, healthy.queue].map(settled)));
  assert.match(log, /in 1\.0 s.*did not commit/);
  assert.deepEqual([outcomes, await deadCodes(healthy.queue)], [[["retry", "dead"], ["done", "done"]], []]);
});
