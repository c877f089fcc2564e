import assert from "node:assert/strict";
import { test } from "node:test";
import { Deferred, Fatal, flowState, job, PayloadError, sealFlow, Subscriber } from "queen-jobs";
import { capture, deliver, runJob } from "queen-jobs/testing";
import { z } from "zod";
import { newQueue, pool, settled, until, withWorker } from "./support.js";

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

test("capture follows uniquePerJob, cancel and state, and refuses what enqueue refuses", async () => {
  const task = job<unknown>({ queue: "q", name: "task" });
  const jobs = await capture(async () => {
    for (const n of [1, 2]) await task.enqueue(database, n, { uniquePerJob: "now" });
    for (const n of [3, 4]) await task.enqueue(database, n, { uniquePerJob: "later", delay: "1h" });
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

/** Runs the captured jobs until a call throws nothing. */
async function runAll(jobs: { run(): Promise<void> }): Promise<void> {
  for (let n = 0; n < 20; n++) if (await jobs.run().then(() => true, () => false)) return;
  assert.fail("the jobs do not end");
}

for (const options of [{}, { stopOnFailure: false }, { stopOnFailure: false, keepMembers: true }]) {
  test(`failed and deferred members of a flow with ${JSON.stringify(options)} run and die as with a worker`, async () => {
    const common = { queue: newQueue(), retry: { attempts: 2, firstPause: "1ms" } } as const;
    const errors = { fail: new Error("no"), fatal: new Fatal("no"), defer: new Deferred("no", { delay: "1ms" }) };
    const scripts: (keyof typeof errors)[][] = [["defer", "defer", "fail"], ["fail", "defer", "fail"], ["fatal"], []];
    let [ids, flow, runs] = [[] as string[], "", [] as string[]];
    const member = job({ ...common, name: "member" }, (n: number, { id, attempt, deferrals, isLastAttempt }) => {
      runs.push(`${n} ${id === ids[n]} ${attempt} ${deferrals} ${isLastAttempt}`);
      const step = scripts[n]?.[attempt - 1 + deferrals];
      if (step) throw errors[step];
    });
    const last = job({ ...common, name: "last" }, (_, { flowCounts }) => runs.push(`last ${flowCounts?.dead}`));
    const build = async () => {
      flow = await last.openFlow(pool, undefined, options);
      ids = await member.enqueueMany(pool, [0, 1, 2, 3], { flow });
      await sealFlow(pool, flow);
    };
    const jobs = await capture(build);
    await runAll(jobs);
    const outcomes = ids.map((id) => jobs.result(member, id).outcome);
    assert.deepEqual([outcomes, jobs.of(member)], [["completed", "dead", "dead", "completed"], []]);
    const [captured, hasRunLast] = [runs.sort(), jobs.result(last, flow).outcome === "completed"];
    assert.equal(hasRunLast, options.stopOnFailure === false);

    runs = [];
    await build();
    await withWorker({ jobs: [member, last] }, async () => {
      await until("all runs", () => runs.length >= captured.length);
      await settled(common.queue);
      await until("the counts", async () => (await flowState(pool, flow))?.unfinished === 0);
    });
    assert.equal((await flowState(pool, flow))?.counts.dead, 2);
    assert.deepEqual([runs.sort(), (await flowState(pool, flow))?.state], [captured, hasRunLast ? "finished" : "sealed"]);
  });
}

test("a deferred job does not hold up the job for which it waits", async () => {
  let isApproved = false;
  const approve = job({ queue: "q", name: "approve" }, () => (isApproved = true));
  const pay = job({ queue: "q", name: "pay" }, () => isApproved || Promise.reject(new Deferred("not yet", { delay: "1h" })));
  const jobs = await capture(() => Promise.all([pay.enqueue(database), approve.enqueue(database)]));
  await assert.rejects(jobs.run(), Deferred);
  await jobs.run();
  assert.deepEqual([jobs.of(pay), jobs.of(approve)], [[], []]);
});

test("a job with a further argument does not run, and uses no attempt", async () => {
  const seen: unknown[] = [];
  const options = { queue: "q", name: "refund", retry: { attempts: 1 } };
  const older = job({ ...options, schema: z.object({ order: z.int() }) }, (given) => seen.push(given));
  const newer = job<object>(options);
  const payload = { order: 7, cents: 500 };
  const jobs = await capture(() => newer.enqueue(database, payload));
  await assert.rejects(jobs.run(older), /unknown field `cents`/);
  await assert.rejects(runJob(older, payload), /unknown field `cents`/);
  await jobs.run(newer.handle((given, { attempt }) => seen.push(given, attempt)));
  assert.deepEqual(seen, [payload, 1]);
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
