// What subscribers have only in TypeScript. The suite in tests/workers has the rest.

import assert from "node:assert/strict";
import { test } from "node:test";
import { publish, Subscriber } from "queen-jobs";
import { capture, deliver } from "queen-jobs/testing";
import { column, inTransaction, newQueue, pool, subscribeUntil, url } from "./support.js";

test("captured events reach the handlers that the broker would choose", async () => {
  const queue = newQueue();
  const seen: unknown[] = [];
  const subscriber = new Subscriber({ queue, group: "g", ignore: "noise", untilEmpty: true })
    .on("a", (event, { key }) => seen.push([key, event]))
    .onBatch({ type: "*", size: 1 }, (events, { name }) => seen.push([name, events]));
  const publishAll = async () => {
    for (const event of [{ type: "a" }, { type: "noise" }, { type: 7, job_type: "b" }, { n: 1 }]) {
      await publish(pool, queue, event, { key: 7 });
    }
    const options = { key: 7n, headers: { "ce-type": "a" }, transactionId: "t" };
    for (const type of ["b", "c"]) await publish(pool, queue, { type }, options);
  };
  for (const { payload, key, headers } of (await capture(publishAll)).events) {
    await deliver(subscriber, payload, { key, headers });
  }
  const delivered = seen.splice(0);
  await inTransaction("ROLLBACK", (client) => publish(client, queue, { type: "a" }));
  await publishAll();
  await subscriber.run(url, { signal: new AbortController().signal });
  assert.deepEqual([seen.length, seen], [4, delivered]);
});

test("a subscriber is refused if it would take events from another handler of its group", async () => {
  const [queue, handler] = [newQueue(), () => {}];
  const subscriber = (group: string, type: string, handle = () => {}) =>
    new Subscriber({ queue, group, untilEmpty: true }).on(type, handle);
  const run = (one: Subscriber) => one.run(url, { signal: new AbortController().signal });
  await subscribeUntil(new Subscriber({ queue, group: "g" }).on("a", handler), async () => {
    for (const type of ["a", "*"]) await assert.rejects(run(subscriber("g", type)), /a group of its own/);
    for (const healthy of [subscriber("g", "a", handler), subscriber("g", "b"), subscriber("h", "a")]) await run(healthy);
    const otherTenant = { connectionString: url, options: "-c queen.tenant=00000000-0000-0000-0000-000000000002" };
    await subscriber("g", "a").run(otherTenant, { signal: new AbortController().signal });
    return true;
  });
  await run(subscriber("g", "a"));
});

test("limits are stored with the group, and mistakes are named", async () => {
  const options = { queue: newQueue(), group: "g", keyConcurrency: 2, rate: { limit: 3, per: "1m" } } as const;
  await assert.rejects(new Subscriber(options).declare(url), /has no handler/);
  await assert.rejects(new Subscriber(options).on("a", console.log).declare(url), /needs ordered to be false/);
  assert.throws(() => new Subscriber(options).on(["a", "a"], console.log), /`a` already/);
  assert.throws(() => new Subscriber({ ...options, blockOnDeadLetter: "no" as never }), /one of true, false/);
  assert.throws(() => new Subscriber({ ...options, start: "latest" as "now" }), /`start` must be/);
  assert.throws(() => new Subscriber({ ...options, rebuildOf: "" }), /`rebuildOf` must be a string/);
  await new Subscriber({ ...options, ordered: false }).on("a", console.log).declare(url);
  const limits = { parallel: "all", partitionConcurrency: 2, rateLimit: 3, ratePeriodSeconds: 60 };
  const query = "SELECT options @> $2 FROM queen.consumer_groups WHERE queue = $1";
  assert.deepEqual(await column(query, options.queue, limits), [true]);
});
