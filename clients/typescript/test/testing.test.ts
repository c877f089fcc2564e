import assert from "node:assert/strict";
import { test } from "node:test";
import { Fatal, job, PayloadError, Subscriber } from "queen-jobs";
import { capture, deliver, runJob } from "queen-jobs/testing";
import { z } from "zod";

const database = () => assert.fail("the database was asked");

test("capture records jobs, and runs them and those that they enqueue", async () => {
  const seen: number[] = [];
  const second = job<{ n: number }>({ queue: "q", name: "second" });
  const first = job({ queue: "q", name: "first" }, async ({ n }: { n: number }, { complete }) => {
    await second.enqueue(database, { n: n + 1 });
    await complete(database);
  });
  const jobs = await capture(() => first.enqueue(database, { n: 1 }, { delay: "1d" }));
  assert.deepEqual(
    jobs.of(first).map(({ payload, options }) => [payload, options]),
    [[{ n: 1 }, { delay: "1d" }]],
  );
  await assert.rejects(jobs.run(), /`second` has no function/);
  await jobs.run(second.handle(({ n }) => seen.push(n)));
  assert.deepEqual([seen, jobs.of(first), jobs.of(second)], [[2], [], []]);
  await assert.rejects(first.enqueue(database, { n: 1 }), /the database was asked/);
});

test("capture follows unique, cancel and state, and refuses what enqueue refuses", async () => {
  const task = job<unknown>({ queue: "q", name: "task" });
  const jobs = await capture(async () => {
    for (const n of [1, 2]) await task.enqueue(database, n, { unique: "now" });
    for (const n of [3, 4]) await task.enqueue(database, n, { unique: "later", delay: "1h" });
    const id = await task.enqueue(database, 5);
    assert.deepEqual([await task.state(database, id), await task.cancel(database, id)], ["waiting", "cancelled"]);
    await assert.rejects(task.enqueue(database, new Map()), TypeError);
    await assert.rejects(task.enqueue({} as never, 6), TypeError);
  });
  assert.deepEqual(
    jobs.of(task).map(({ payload }) => payload),
    [1, 4],
  );
});

test("runJob applies the schema, and passes on the result or the error", async () => {
  const task = job(
    { queue: "q", name: "task", schema: z.string().min(1).transform(Number) },
    (n, { isLastAttempt }) => {
      if (isLastAttempt) throw new Fatal("giving up");
      return n + 1;
    },
  );
  assert.equal(await runJob(task, "1"), 2);
  await assert.rejects(runJob(task, "1", { attempt: 13 }), Fatal);
  await assert.rejects(runJob(task, ""), PayloadError);
});

test("deliver reads the header of CloudEvents in any case, and describes a batch", async () => {
  const seen: unknown[] = [];
  const subscriber = new Subscriber({ queue: "q", group: "g" });
  subscriber.onBatch({ type: ["paid €", "card"], size: 9 }, (_, { batch }) => seen.push(batch[0]?.type, batch[0]?.key));
  const options = { key: 7, headers: { "Ce-Type": '"paid %E2%82%AC"' } };
  for (const type of ["cash", "card"]) await deliver(subscriber, { type }, options);
  assert.deepEqual(seen, ["paid €", "7", "card", "7"]);
});
