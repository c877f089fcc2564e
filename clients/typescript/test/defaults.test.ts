// Workers and subscribers take from `queen.use_defaults` what their program has not chosen.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Context, JobError, job, publish, Subscriber } from "queen-jobs";
import { z } from "zod";
import {
  column,
  newQueue,
  ORIGINAL,
  pinDefaults,
  pool,
  settled,
  subscribeUntil,
  url,
  useDefaults,
  withLogin,
  withWorker,
} from "./support.js";

const OLD_QUEUE = newQueue();


/** Returns a function that always fails, and notes its last attempt. */
function failing(attempts: Record<string, number>) {
  return (_: unknown, { name, attempt, isLastAttempt }: Context) => {
    if (isLastAttempt) attempts[name] = attempt;
    throw new JobError("no", { delay: "0s" });
  };
}

test("only jobs without retries get those of the database, if the login may read them", async (t) => {
  await pinDefaults(t, ORIGINAL, "A queue keeps the defaults with which it was created");
  await pool.query("SELECT queen.configure($1)", [OLD_QUEUE]);
  await useDefaults();
  const attempts = {};
  const jobs = [
    job({ queue: OLD_QUEUE, name: "plain" }, failing(attempts)),
    job({ queue: OLD_QUEUE, name: "own", retry: { attempts: 5 } }, failing(attempts)),
  ];
  const check = async (login: string, plain: number) => {
    for (const one of jobs) await one.enqueue(pool, {});
    await withWorker({ jobs }, () => settled(OLD_QUEUE), login);
    assert.deepEqual(attempts, { plain, own: 5 });
  };
  await check(url, 13);
  assert.deepEqual(await column("SELECT queen.configure($1) -> 'maxDeliveries' >= '20'", OLD_QUEUE), [true]);
  await withLogin(["queen_consumer"], async (login) => {
    await check(login, 13);
    await pool.query("REVOKE ALL ON FUNCTION queen.defaults FROM queen_consumer");
    await check(login, 5);
  });
});

test("with the original defaults, a job has 5 attempts, a misfit does not wait, and a stop waits 30 s", async (t) => {
  await pinDefaults(t, ORIGINAL, "Without `use_defaults`");
  const attempts = {};
  const task = job({ queue: newQueue(), name: "task", schema: z.number() }, failing(attempts));
  await job<unknown>({ queue: task.queue, name: "task" }).enqueueMany(pool, [1, "no number"]);
  assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /waits up to 30 s/);
  assert.deepEqual(attempts, { task: 5 });
});

test("only handlers without retries get those of the database", async () => {
  const [queue, attempts, quiet] = [newQueue(), {}, () => {}];
  for (const type of ["plain", "own"]) await publish(pool, queue, { type });
  await new Subscriber({ queue, group: "g", untilEmpty: true, logger: { info: quiet, warn: quiet, error: quiet } })
    .on("plain", failing(attempts))
    .on({ type: "own", retry: { attempts: 5 } }, failing(attempts))
    .run(url, { signal: new AbortController().signal });
  assert.deepEqual(attempts, { plain: 13, own: 5 });
});

test("with the defaults 0.6, a retry inherits the members that it omits", async (t) => {
  for (const [version, omitted] of Object.entries({ "0.5": 5, "0.6": 13 })) {
    await pinDefaults(t, version, "`retriesInherit`");
    const queue = newQueue();
    const attempts = {};
    const jobs = [
      job({ queue, name: "omitted", retry: { maxPause: "10m" } }, failing(attempts)),
      job({ queue, name: "given", retry: { attempts: 5 } }, failing(attempts)),
    ];
    for (const one of jobs) await one.enqueue(pool, {});
    await withWorker({ jobs }, () => settled(queue));
    assert.deepEqual(attempts, { omitted, given: 5 });
  }
});

test("a dead letter shows the retries of its job, with the inherited longest pause", async () => {
  const usual = { retryLimit: 0, retryBackoff: "exponential", retryDelay: 1000, retryJitter: 0.2 };
  for (const [retry, expected] of [
    [{}, { retryMaxDelay: 3_600_000 }],
    [{ maxPause: "5m", factor: 1 }, { retryMaxDelay: 300_000, retryBackoff: "fixed" }],
    [{ firstPause: "2h" }, { retryDelay: 7_200_000, retryMaxDelay: 7_200_000 }],
  ] as const) {
    const task = job({ queue: newQueue(), name: "task", retry: { attempts: 1, ...retry } }, failing({}));
    await task.enqueue(pool, {});
    await withWorker({ jobs: [task] }, () => settled(task.queue));
    const [shown] = await column("SELECT retry_policy FROM queen.dlq($1)", task.queue);
    assert.deepEqual(shown, { ...Object(shown), ...usual, ...expected });
  }
});

test("the time limit of the database applies unless the job has its own, or null", async () => {
  await pool.query(`ALTER FUNCTION queen.defaults RENAME TO real_defaults;
    CREATE FUNCTION queen.defaults() RETURNS jsonb RETURN jsonb_set(queen.real_defaults(), '{worker,timeout}', '0.001')`);
  const queue = newQueue();
  const slow = async () => {
    for (let n = 0; n < 10; n++) await sleep(5);
  };
  const jobs = ([undefined, null, "1h"] as const).map((timeout) =>
    job({ queue, name: `${timeout}`, timeout, retry: { attempts: 1 } }, slow),
  );
  for (const one of jobs) await one.enqueue(pool, undefined);
  await withWorker({ jobs }, () => settled(queue));
  assert.deepEqual(await column("SELECT payload ->> 'job_type' FROM queen.dlq($1)", queue), ["undefined"]);
});

for (const [version, expected] of Object.entries({ "0.5": [1, 2, 1], "0.6": [1, 1, 2] })) {
  test(`with the defaults ${version}, a handler that ignores its timeout writes ${expected.join(", ")}`, async (t) => {
    await pinDefaults(t, version, "`timeoutsHoldKeys`");
    const queue = newQueue();
    const prices: number[] = [];
    let leased: unknown;
    // The first attempt goes on until it is overtaken, or the worker reports its only slot as stuck.
    let wake = () => {};
    const woken = new Promise<void>((resolve) => {
      wake = resolve;
    });
    const logger = { info() {}, warn() {}, error: (line: string) => void (/places are stuck/.test(line) && wake()) };
    const subscriber = new Subscriber({ queue, group: "g", concurrency: 1, logger });
    subscriber.on({ type: "priced", timeout: "0.05s", retry: { firstPause: "0s" } }, async (event, { attempt }) => {
      const { price } = event as { price: number };
      if (price === 1 && attempt === 1) {
        await woken;
        // Another process must not get the key either.
        leased = await column("SELECT processing::int FROM queen.queues WHERE queue = $1", queue);
      }
      prices.push(price);
      if (price === 2) wake();
    });
    for (const price of [1, 2]) await publish(pool, queue, { type: "priced", price }, { key: "tea" });
    await subscribeUntil(subscriber, () => prices.length === 3);
    assert.deepEqual(prices, expected);
    if (version === "0.6") assert.deepEqual(leased, [1]);
  });
}
