// Concurrent enqueues on a pool share a statement, and no caller can tell.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter, once } from "node:events";
import { type TestContext, test } from "node:test";
import pg from "pg";
import { type Database, type EnqueueOptions, job } from "queen-jobs";
import { column, pool as direct, inTransaction, newQueue, until } from "./support.js";
import { wired } from "./wire.js";

const newJob = () => job<unknown>({ queue: newQueue(), name: "task" });
type Task = ReturnType<typeof newJob>;

const numbers = (length: number) => Array.from({ length }, (_, n) => n);
const ones = (length: number) => numbers(length).fill(1);
const descending = (sizes: number[]) => sizes.toSorted((a, b) => b - a);
const burst = (task: Task, database: Database, length: number, options?: EnqueueOptions) =>
  numbers(length).map((n) => task.enqueue(database, n, options));

/** Takes all jobs of a queue, and returns this expression for each. */
function stored({ queue }: Task, expression = "payload -> 'payload'"): Promise<unknown[]> {
  const pop = "queen.pop($1, batch => 1000, max_partitions => 0, subscription_mode => 'all')";
  return column(`SELECT ${expression} FROM ${pop}`, queue);
}

/** Runs `action` while a transaction locks the partition of a key. */
async function whileLocked(task: Task, key: string, action: () => Promise<unknown>): Promise<void> {
  await direct.query(`SELECT queen.configure($1, '{"overlappingPushes": "none"}')`, [task.queue]);
  for (const known of [key, "free"]) await task.enqueue(direct, "first", { key: known });
  await inTransaction("ROLLBACK", async (client) => {
    await task.enqueue(client, "lock", { key });
    await client.query("SELECT queen.flush()");
    await action();
  });
}

test("calls share a statement in their order, and each keeps its id and headers", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  const ids = await Promise.all(numbers(20).map((n) => task.enqueue(pool, n, { headers: { n } })));
  assert.deepEqual(sizes, [20]);
  assert.deepEqual(
    await stored(task, "json_build_array(message_id, payload -> 'payload', headers -> 'n')"),
    ids.map((id, n) => [id, n, n]),
  );
});

test("a lone call is sent before the event loop turns", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  let isSent = false;
  const clients = await Promise.all(numbers(4).map(() => pool.connect()));
  for (const client of clients) {
    const { connection } = client;
    const { sync } = connection;
    connection.sync = () => {
      isSent = true;
      sync.call(connection);
    };
    client.release();
  }
  for (const n of numbers(3)) {
    isSent = false;
    const wasSent = new Promise((resolve) => setImmediate(() => resolve(isSent)));
    await task.enqueue(pool, n);
    assert.ok(await wasSent);
  }
  assert.deepEqual(sizes, ones(3));
});

test("calls of different turns share a statement while they wait for a connection", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  const clients = await Promise.all(numbers(4).map(() => pool.connect()));
  const calls: Promise<string>[] = [];
  for (const n of numbers(5)) {
    calls.push(task.enqueue(pool, n));
    await new Promise(setImmediate);
  }
  for (const client of clients) client.release();
  await Promise.all(calls);
  assert.deepEqual(sizes, [5]);
});

test("beside a running statement, the calls of one turn share the next, which does not wait for it", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  const calls: Promise<string>[] = [];
  const enqueue = () => void calls.push(task.enqueue(pool, 0, { key: "locked" }));
  await whileLocked(task, "locked", async () => {
    enqueue();
    await until("the first statement", () => sizes.length === 1);
    for (const _ of numbers(3)) setImmediate(enqueue);
    await until("the second statement", () => sizes.length >= 2);
  });
  await Promise.all(calls);
  assert.deepEqual(sizes, [1, 3]);
});

test("a statement has at most 100 jobs, and 256 Ki characters", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  await Promise.all(burst(task, pool, 250));
  assert.deepEqual(descending(sizes.splice(0)), [100, 100, 50]);
  await Promise.all([100, 100, 100, 300, 1].map((size) => task.enqueue(pool, "x".repeat(size * 1024))));
  assert.deepEqual(descending(sizes), [2, 1, 1, 1]);
});

test("a bad job fails only its caller, with the error that it gets alone", async (t) => {
  const [{ pool }, task] = [await wired(t, { options: "-c queen.max_payload_bytes=2048" }), newJob()];
  const bad = "x".repeat(4000);
  const calls = [0, bad, 2].map((payload) => task.enqueue(pool, payload).catch((error) => error));
  const [first, error, last] = await Promise.all(calls);
  const alone = await task.enqueue((text, values) => pool.query(text, values), bad).catch((error) => error);
  assert.ok(error instanceof pg.DatabaseError);
  assert.deepEqual([error.code, error.message], ["QN003", alone.message]);
  assert.deepEqual((await stored(task, "message_id")).sort(), [first, last].sort());
});

test("a bad job fails no other while the pool ends", async (t) => {
  const [{ pool: wiredPool, sizes }, task] = [await wired(t, { options: "-c queen.max_payload_bytes=2048" }), newJob()];
  const pool = new pg.Pool({ ...wiredPool.options });
  await pool.query("SELECT 1");
  const calls = [0, "x".repeat(4000), 2].map((payload) => task.enqueue(pool, payload).catch((error) => error.code));
  // The statement is sent by now, and its answer needs more turns to pass the proxy.
  await new Promise(setImmediate);
  await pool.end();
  const [first, code, last] = await Promise.all(calls);
  assert.deepEqual([sizes, code], [[3, 1, 1, 1], "QN003"]);
  assert.deepEqual(await stored(task, "message_id"), [first, last]);
});

test("after a lost connection, all calls fail, and nothing is sent again", async (t) => {
  const [wire, task] = [await wired(t), newJob()];
  wire.losesAnswers = true;
  await Promise.all(burst(task, wire.pool, 5).map((call) => assert.rejects(call, /Connection terminated/)));
  wire.losesAnswers = false;
  await task.enqueue(wire.pool, 5);
  assert.deepEqual([wire.sizes, await stored(task)], [[5, 1], numbers(6)]);
});

test("a locked partition holds up no other partition or queue", async (t) => {
  const [{ pool, sizes }, task, other] = [await wired(t), newJob(), newJob()];
  let blocked: Promise<string>[] = [];
  await whileLocked(task, "locked", async () => {
    blocked = burst(task, pool, 4, { key: "locked" });
    await Promise.all([...burst(task, pool, 3, { key: "free" }), ...burst(other, pool, 2, { key: "locked" })]);
    const waiting = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    await until("the wait for the lock", async () => (await column(waiting)).length === 1);
  });
  await Promise.all(blocked);
  assert.deepEqual(descending(sizes), [4, 3, 2]);
});

test("a `lock_timeout` fails all calls after one wait", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t, { lock_timeout: 50 }), newJob()];
  await whileLocked(task, "locked", () =>
    Promise.all(burst(task, pool, 3, { key: "locked" }).map((call) => assert.rejects(call, { code: "55P03" }))),
  );
  assert.deepEqual(sizes, [3]);
});

test("calls that begin together time out together, and a later one has its own time", async (t) => {
  const [{ pool }, task] = [await wired(t), newJob()];
  const clients = await Promise.all(numbers(4).map(() => pool.connect()));
  pool.options.connectionTimeoutMillis = 1000;
  const clock = t.mock.method(performance, "now", () => 0);
  const early = burst(task, pool, 3).map((call) => call.catch((error) => error));
  await new Promise(setImmediate);
  clock.mock.mockImplementation(() => 500);
  const late = task.enqueue(pool, "late");
  clock.mock.restore();
  await early[0];
  for (const client of clients) client.release();
  for (const error of await Promise.all(early)) assert.match(error.message, /timeout exceeded/);
  await late;
  assert.deepEqual(await stored(task), ["late"]);
});

test("no call waits for the login of another while a connection works", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t, { max: 2 }), newJob()];
  (await pool.connect()).release(true);
  const gate = new EventEmitter();
  const opened = once(gate, "open");
  Object.assign(pool.options, { onConnect: () => opened });
  // This takes the only open connection, so the first enqueue gets a new one.
  const query = pool.query("SELECT");
  const [first, ...others] = burst(task, pool, 4);
  let done = 0;
  for (const call of others) void call.then(() => done++);
  await until("the other calls", () => done === 3).finally(() => gate.emit("open"));
  await Promise.all([query, first]);
  assert.deepEqual(sizes, ones(4));
});

test("a call after the end of the pool fails, although others wait for a connection", async (t) => {
  const [{ pool: wiredPool }, task] = [await wired(t), newJob()];
  const pool = new pg.Pool({ ...wiredPool.options });
  const clients = await Promise.all(numbers(4).map(() => pool.connect()));
  void task.enqueue(pool, 0);
  const ended = pool.end();
  const errors: unknown[] = [];
  task.enqueue(pool, 1).catch((error) => errors.push(error));
  for (const client of clients) client.release();
  await ended;
  assert.match(String(errors), /after calling end/);
});

test("a connection that is lost while jobs are sent again fails only the job that was under way", async (t) => {
  const [wire, task] = [await wired(t, { options: "-c queen.max_payload_bytes=2048" }), newJob()];
  wire.cuts = () => wire.sizes.length === 3;
  const calls = ["x".repeat(4000), 1, 2, 3].map((payload) => task.enqueue(wire.pool, payload));
  const outcomes = (await Promise.allSettled(calls)).map(({ status }) => status);
  assert.deepEqual(outcomes, ["rejected", "rejected", "fulfilled", "fulfilled"]);
  assert.deepEqual((await stored(task)).sort(), [2, 3]);
});

test("unique and scheduled jobs, and members of flows, go alone", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  const flow = await task.openFlow(direct, "last");
  const keyed: EnqueueOptions[] = [{ uniquePerJob: "b" }, { transactionId: "c" }];
  for (const options of [...keyed, { delay: "0s" } as const, { at: new Date() }, { flow }]) {
    await Promise.all(burst(task, pool, 3, options));
    assert.deepEqual(sizes.splice(0), ones(3), JSON.stringify(options));
  }
});

test("a call on a client goes alone", async (t) => {
  const [{ pool, sizes }, task] = [await wired(t), newJob()];
  const client = await pool.connect();
  await Promise.all(burst(task, client, 2)).finally(() => client.release());
  assert.deepEqual(sizes, ones(2));
});

test("calls go alone on a pool of one connection", async (t) => {
  const { pool, sizes } = await wired(t, { max: 1 });
  await Promise.all(burst(newJob(), pool, 3));
  assert.deepEqual(sizes, ones(3));
});

test("a transaction that was left open in the pool gets only one call", async (t) => {
  const { pool, sizes } = await wired(t);
  await pool.query("BEGIN");
  await Promise.all(burst(newJob(), pool, 3));
  assert.deepEqual(sizes, ones(3));
});

const caller = new AsyncLocalStorage<number>();

/** Wraps a method as tracers do, with its name and its `toString`. */
function watch(t: TestContext, owner: object, name: string, look: () => void): void {
  const original = Reflect.get(owner, name);
  function wrapper(this: unknown, ...values: unknown[]): unknown {
    look();
    return original.apply(this, values);
  }
  Object.defineProperties(wrapper, { name: { value: name }, toString: { value: () => String(original) } });
  Reflect.set(owner, name, wrapper);
  t.after(() => Reflect.set(owner, name, original));
}

const WATCHERS: Record<string, (t: TestContext, pool: pg.Pool, look: () => void) => unknown> = {
  "a replaced `query`": (t, pool, look) => watch(t, pool, "query", look),
  "a tracer of pools": (t, _, look) => watch(t, Object.getPrototypeOf(pg.Pool).prototype, "connect", look),
  "a tracer of clients": (t, _, look) => watch(t, pg.Client.prototype, "query", look),
  "a listener of `acquire`": (_, pool, look) => pool.on("acquire", look),
  "a replaced `query` of each client": async (t, pool, look) => {
    for (const client of await Promise.all(numbers(4).map(() => pool.connect()))) {
      watch(t, client, "query", look);
      client.release();
    }
  },
};

for (const [title, install] of Object.entries(WATCHERS)) {
  test(`${title} sees each call in its async context`, async (t) => {
    const [{ pool, sizes }, task, seen] = [await wired(t), newJob(), [] as unknown[]];
    await install(t, pool, () => seen.push(caller.getStore()));
    await Promise.all(numbers(3).map((n) => caller.run(n, () => task.enqueue(pool, n))));
    assert.deepEqual([sizes, seen.toSorted()], [ones(3), numbers(3)]);
  });
}

test("calls go alone on a subclass of the pool", async (t) => {
  const { pool, sizes } = await wired(t, {}, class extends pg.Pool {});
  await Promise.all(burst(newJob(), pool, 3));
  assert.deepEqual(sizes, ones(3));
});

test("a Proxy that chooses a pool or a transaction by the async context gets each call there", async (t) => {
  const [one, two, task] = [await wired(t), await wired(t), newJob()];
  await inTransaction("ROLLBACK", (client) => {
    const targets = [one.pool, two.pool, client, one.pool, two.pool, two.pool];
    const current = () => targets[caller.getStore() ?? 0] as object;
    const proxy = new Proxy(one.pool, {
      get: (_, name) => Reflect.get(current(), name),
      set: (_, name, value) => Reflect.set(current(), name, value),
    });
    return Promise.all(numbers(6).map((n) => caller.run(n, () => task.enqueue(proxy, n))));
  });
  assert.deepEqual([one.sizes, two.sizes, (await stored(task)).sort()], [[2], [3], [0, 1, 3, 4, 5]]);
});
