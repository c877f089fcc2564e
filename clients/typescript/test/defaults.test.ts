// Workers and subscribers have safe values for what their program has not chosen.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, JobError, job, publish, Subscriber } from "queen-jobs";
import { runJob } from "queen-jobs/testing";
import { column, newQueue, pool, settled, subscribeUntil, url, withLogin, withWorker } from "./support.js";

/** Returns a function that always fails, and notes its last attempt. */
function failing(attempts: Record<string, number>) {
  return (_: unknown, { name, attempt, isLastAttempt }: Context) => {
    if (isLastAttempt) attempts[name] = attempt;
    throw new JobError("no", { delay: "0s" });
  };
}

test("a job has 13 attempts unless its retry names others, with any login and in a queue of Queen MQ", async () => {
  const queue = newQueue();
  await pool.query("SELECT queen.configure_json($1, '{}')", [queue]);
  const check = async (login: string) => {
    const attempts = {};
    const jobs = [
      job({ queue, name: "plain" }, failing(attempts)),
      job({ queue, name: "omitted", retry: { maxPause: "10m" } }, failing(attempts)),
      job({ queue, name: "given", retry: { attempts: 5 } }, failing(attempts)),
    ];
    for (const one of jobs) await one.enqueue(pool, {});
    assert.match(await withWorker({ jobs }, () => settled(queue), login), /waits up to 25 s/);
    assert.deepEqual(attempts, { plain: 13, omitted: 13, given: 5 });
  };
  await check(url);
  assert.deepEqual(await column("SELECT queen.configure($1) -> 'maxDeliveries' >= '20'", queue), [true]);
  await withLogin(["queen_consumer"], check);
});

test("a test without a worker has the same number of attempts", async () => {
  assert.equal(await runJob(job({ queue: "q", name: "task" }, (_, { maxAttempts }) => maxAttempts), undefined), 13);
});

test("a handler has 13 attempts unless its retry names others", async () => {
  const [queue, attempts, quiet] = [newQueue(), {}, () => {}];
  for (const type of ["plain", "own"]) await publish(pool, queue, { type });
  await new Subscriber({ queue, group: "g", untilEmpty: true, logger: { info: quiet, warn: quiet, error: quiet } })
    .on("plain", failing(attempts))
    .on({ type: "own", retry: { attempts: 5 } }, failing(attempts))
    .run(url, { signal: new AbortController().signal });
  assert.deepEqual(attempts, { plain: 13, own: 5 });
});

test("a dead letter shows the retries of its job, with the default longest pause", async () => {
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

test("an attempt may take an hour, unless the job has its own timeout, or null", () => {
  const limits = ([undefined, null, "2s"] as const).map((timeout) => job({ queue: "q", name: "task", timeout }).timeoutSeconds);
  assert.deepEqual(limits, [3600, undefined, 2]);
});

test("an ordered key waits for a handler that ignores its timeout", async () => {
  const queue = newQueue();
  const prices: number[] = [];
  let leased: unknown;
  // The first attempt goes on until it is overtaken, or the worker reports its only slot as stuck.
  const { promise: woken, resolve: wake } = Promise.withResolvers<void>();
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
  assert.deepEqual(prices, [1, 1, 2]);
  assert.deepEqual(leased, [1]);
});
