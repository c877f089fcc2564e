// Results, progress and flows, with a worker and with `capture`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import pg from "pg";
import {
  afterAttempt,
  aroundAttempt,
  type Context,
  cancelFlow,
  Fatal,
  flowMembers,
  flowState,
  type Handler,
  type Job,
  job,
  NoResultError,
  sealFlow,
  WaitTimeoutError,
} from "queen-jobs";
import { capture, runJob } from "queen-jobs/testing";
import { z } from "zod";
import { column, inTransaction, newQueue, pool, until, withWorker } from "./support.js";

const LONG = { timeout: "2m" } as const;
const NONE = { total: 0, completed: 0, dead: 0, cancelled: 0, skipped: 0, expired: 0, settled: 0 };
const keeping = (name = "task") => ({ queue: newQueue(), name, keepResult: true }) as const;

const GOOD = [{ text: "' $1 \\u0000 €", nothing: null }, null, undefined, false, 0, "", "x".repeat(65_534)];
const BAD: [unknown, RegExp][] = [
  ["€".repeat(21_845), /65537 bytes/],
  [{ sesame: 1n }, /BigInt/],
  ["\0", /NUL/],
  ["\ud800", /surrogate/],
  [new Date(), /Date/],
  [
    Array(100_000)
      .fill(0)
      .reduce((inner) => [inner]),
    /too deeply/,
  ],
];
const VALUES = [...GOOD, ...BAD.map(([value]) => value)];

async function checkValues(task: Job<number>, attempts: number): Promise<void> {
  const ids = await task.enqueueMany(pool, [...VALUES.keys()]);
  const log = await withWorker({ jobs: [task] }, async () => {
    for (const [index, id] of ids.entries()) {
      const result = await task.wait(pool, id, LONG);
      const problem = BAD[index - GOOD.length]?.[1];
      assert.deepEqual([result.outcome, result.attempts, result.hasValue], ["completed", attempts, !problem]);
      assert.ok(Number(result.enqueuedAt) <= Number(result.endedAt));
      if (problem) assert.throws(() => result.value, problem);
      else assert.deepEqual(result.value, GOOD[index] ?? null);
    }
  });
  assert.equal(log.match(/has no result/g)?.length, BAD.length);
  assert.doesNotMatch(log, /sesame/);
}

test("a result is read as it was returned, also through hooks, and a bad one completes its job", async (t) => {
  const outcomes = new Set<string>();
  t.after(aroundAttempt((_, run) => run().then(() => "of the hook")));
  t.after(afterAttempt(({ outcome }) => outcomes.add(outcome)));
  await checkValues(
    job(keeping(), (n: number) => VALUES[n]),
    1,
  );
  assert.deepEqual([...outcomes], ["done"]);
});

test("a result is committed with the transaction that completes its job", async () => {
  const task = job({ ...keeping(), retry: { firstPause: "1ms" } }, async (n: number, { attempt, complete }) => {
    if (attempt === 1) {
      await inTransaction("ROLLBACK", (client) => complete(client, "rolled back"));
      throw new Error("no commit");
    }
    await inTransaction("COMMIT", (client) => complete(client, VALUES[n]));
    return "too late";
  });
  await checkValues(task, 2);
});

test("a reader learns why a job has no value", async () => {
  const cases = [
    [job({ queue: newQueue(), name: "plain" }, () => 1), /set `keepResult`/],
    [job(keeping("forgetful"), (_, { complete }) => complete(pool)), /second argument/],
    [job(keeping("dying"), () => Promise.reject(new Fatal("no paper"))), /dead.*no paper/],
  ] as const;
  await withWorker({ jobs: cases.map(([task]) => task) }, async () => {
    for (const [task, reason] of cases) {
      const result = await task.wait(pool, await task.enqueue(pool), LONG);
      assert.throws(() => result.value, reason);
      assert.doesNotMatch(JSON.stringify(result), /"value"/);
      const unknown = await task.wait(pool, randomUUID(), LONG);
      assert.throws(() => unknown.value, NoResultError);
    }
  });
});

test("a result that the database refuses completes its job", async (t) => {
  await pool.query(`ALTER FUNCTION queen.ack_batch RENAME TO accept;
    CREATE FUNCTION queen.ack_batch(json, text) RETURNS SETOF queen.ack_result LANGUAGE plpgsql AS $$ BEGIN
      IF $1::text LIKE '%sesame%' THEN RAISE program_limit_exceeded; END IF;
      RETURN QUERY SELECT * FROM queen.accept($1, $2);
    END $$`);
  t.after(() => pool.query("DROP FUNCTION queen.ack_batch; ALTER FUNCTION queen.accept RENAME TO ack_batch"));
  const echo = job(keeping(), (text: string) => text);
  const [refused = "", accepted = ""] = await echo.enqueueMany(pool, ["sesame", "poppy"]);
  await withWorker({ jobs: [echo] }, async () => {
    assert.match((await echo.wait(pool, refused, LONG)).resultError ?? "", /SQLSTATE 54000/);
    assert.equal((await echo.wait(pool, accepted, LONG)).value, "poppy");
  });
});

test("the newest progress is shown while a job runs, and a wait ends at its timeout or its signal", async () => {
  let isOpen = false;
  const task = job(keeping(), async (_, { progress }) => {
    assert.throws(() => progress("x".repeat(65_536)), TypeError);
    for (let row = 1; row <= 1000; row++) progress(row);
    await until("the gate", () => isOpen);
    progress("nearly");
    await new Promise(setImmediate);
    progress({ left: null });
  });
  const id = await task.enqueue(pool);
  await withWorker({ jobs: [task] }, async () => {
    await until("the progress", async () => (await task.result(pool, id)).progress === 1000);
    await assert.rejects(task.wait(pool, id, { timeout: "10ms" }), WaitTimeoutError);
    await assert.rejects(task.wait(pool, id, { ...LONG, signal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
    isOpen = true;
    assert.deepEqual((await task.wait(pool, id, LONG)).progress, { left: null });
  });
});

test("each group has its own result", async () => {
  const task = job<void, string>(keeping());
  const id = await task.enqueue(pool);
  for (const group of ["a", "b"]) {
    const hasValue = async () => (await task.result(pool, id, { group })).hasValue;
    const jobs = [task.handle(() => group)];
    await withWorker({ jobs, group, start: "oldest" }, () => until("the result", hasValue));
  }
  for (const group of ["a", "b"]) assert.equal((await task.wait(pool, id, { group })).value, group);
});

test("nested flows whose members add members count alike with a worker and in capture", async () => {
  const report = job(keeping("report"), (_, { flowCounts, headers }) => ({ ...flowCounts, tag: headers.tag }));
  const split: Job<number> = job({ queue: newQueue(), name: "split" }, async (depth: number, { flowId, progress }) => {
    progress(depth);
    if (depth > 0) await split.enqueueMany(pool, [depth - 1, depth - 1], { flow: flowId });
  });
  let [outer, inner, unsealed, root] = ["", "", "", ""];
  const build = async () => {
    [outer, unsealed] = [await report.openFlow(pool), await report.openFlow(pool)];
    const options = { flow: outer, name: "tree", headers: { tag: 7 }, stopOnFailure: false };
    inner = await report.openFlow(pool, undefined, options);
    for (const _ of [1, 2]) root = await split.enqueue(pool, 2, { flow: inner, uniquePerJob: "root", key: "ada" });
    await split.cancel(pool, await split.enqueue(pool, 0, { flow: inner, delay: "1h" }));
    assert.deepEqual(
      [await sealFlow(pool, outer), await sealFlow(pool, inner), await sealFlow(pool, inner)],
      [true, true, false],
    );
    const { state, name, parentId } = (await flowState(pool, inner)) ?? {};
    assert.deepEqual([state, name, parentId], ["sealed", "tree", outer]);
    assert.equal(await flowState(pool, randomUUID()), undefined);
  };
  const expected = [
    { ...NONE, total: 1, completed: 1 },
    { ...NONE, total: 9, completed: 8, cancelled: 1, tag: 7 },
  ];

  const jobs = await capture(build);
  await jobs.run();
  assert.deepEqual([jobs.result(report, outer).value, jobs.result(report, inner).value], expected);
  assert.deepEqual([jobs.result(report, unsealed).state, jobs.result(split, root).progress], ["scheduled", 2]);
  assert.deepEqual(await column("SELECT 1 FROM queen.flows WHERE queue = $1", report.queue), []);
  assert.equal((await runJob(report, undefined, { flowCounts: { ...NONE, dead: 3 } })).dead, 3);

  await build();
  await withWorker({ jobs: [report, split] }, () => report.wait(pool, outer, LONG));
  assert.deepEqual([(await report.result(pool, outer)).value, (await report.result(pool, inner)).value], expected);
  assert.equal((await report.result(pool, unsealed)).state, "scheduled");
  await assert.rejects(split.enqueue(pool, 0, { flow: inner }), { code: "QN031" });
});

test("wrong options are refused before any statement", async () => {
  const [task, unused] = [job(keeping()), () => assert.fail("a statement")];
  await assert.rejects(task.enqueue(unused, undefined, { flow: "import" }), /`flow` must be the UUID/);
  await assert.rejects(task.openFlow(unused, undefined, { delay: "1h" } as never), /no option `delay`/);
  await assert.rejects(task.wait(unused, randomUUID(), { timeout: 5 as never }), /`timeout` must be a duration/);
  await assert.rejects(sealFlow(unused, ""), /`id` must be the UUID/);
  assert.throws(() => job({ ...keeping(), keepResult: 1 as never }), /`keepResult` must be/);
  assert.throws(() => task.cron("@daily", undefined, { skipIfUnfinished: 1 as never }), /`skipIfUnfinished` must be/);
});

test("a result has the type of its function, and a Handler needs only a Context", async () => {
  const length = job({ ...keeping(), schema: z.string() }, async (text) => text.length);
  const read = async (id: string): Promise<number> => (await length.wait(pool, id)).value;
  await assert.rejects(read(randomUUID()), NoResultError);
  // @ts-expect-error: the result must be a number.
  length.handle((text) => text);
  const wrapped: Handler<string> = (text, context: Context) => length.handler?.(text, context);
  assert.equal(await runJob(job({ queue: "any", name: "wrapped" }, wrapped), "four"), 4);
});

test("a flow is cancelled whole, in the database and in capture", async () => {
  const task = job(keeping("task"), () => 1);
  const check = async () => {
    const flow = await task.openFlow(pool, undefined, { keepMembers: true });
    const inner = await task.openFlow(pool, undefined, { flow });
    await task.enqueue(pool, undefined, { flow: inner, delay: "1h" });
    assert.deepEqual(await cancelFlow(pool, flow), { cancelled: 3, left: {} });
    assert.deepEqual(
      (await flowMembers(pool, flow)).map(({ id, outcome }) => [id, outcome]),
      [[inner, "cancelled"]],
    );
  };
  await capture(check);
  await check();
});

test("a flow follows a debounce, and a cancelled member cancels its last job, also in capture", async () => {
  const task = job(keeping("task"), () => 1);
  let [kept, dropped] = ["", ""];
  const build = async () => {
    [kept, dropped] = [await task.openFlow(pool, undefined), await task.openFlow(pool, undefined)];
    const replaced = await task.enqueue(pool, undefined, { flow: dropped, delay: "1h", uniquePerJob: "a" });
    await task.enqueue(pool, undefined, { delay: "1h", uniquePerJob: "a" });
    assert.equal(await task.cancel(pool, replaced), "cancelled");
    await task.enqueue(pool, undefined, { flow: kept, delay: "1h", uniquePerJob: "b" });
    await task.enqueue(pool, undefined, { delay: "10ms", uniquePerJob: "b" });
    for (const flow of [kept, dropped]) await sealFlow(pool, flow);
  };
  const jobs = await capture(build);
  await jobs.run();
  assert.deepEqual([jobs.result(task, kept).outcome, jobs.result(task, dropped).outcome], ["completed", "cancelled"]);
  await build();
  await withWorker({ jobs: [task] }, async () => {
    assert.equal((await task.wait(pool, kept, LONG)).outcome, "completed");
    assert.equal((await task.wait(pool, dropped, LONG)).outcome, "cancelled");
  });
});

test("a member fails if the last job needs a result that is too large", async () => {
  const task = job(keeping("task"), () => "x".repeat(70_000));
  let [spare, needed] = ["", ""];
  const build = async () => {
    spare = await task.enqueue(pool, undefined, { flow: await task.openFlow(pool, undefined) });
    const flow = await task.openFlow(pool, undefined, { stopOnFailure: true });
    needed = await task.enqueue(pool, undefined, { flow });
  };
  const jobs = await capture(build);
  await assert.rejects(jobs.run(), /needs its result/);
  assert.deepEqual([jobs.result(task, spare).outcome, jobs.result(task, needed).outcome], ["completed", "dead"]);
  await build();
  await withWorker({ jobs: [task] }, async () => {
    assert.equal((await task.wait(pool, spare, LONG)).outcome, "completed");
    assert.equal((await task.wait(pool, needed, LONG)).outcome, "dead");
  });
});

test("a job that reports progress in a loop sends at most ten reports a second", async (t) => {
  const query = t.mock.method(pg.Client.prototype, "query");
  const busy = job(keeping("busy"), async (_, { progress }) => {
    for (let n = 1; n <= 300; n++) {
      progress(n);
      await new Promise((next) => setTimeout(next, 3));
    }
  });
  const [id, began] = [await busy.enqueue(pool), performance.now()];
  await withWorker({ jobs: [busy] }, () => busy.wait(pool, id, LONG));
  const sent = query.mock.calls.filter((call) => JSON.stringify(call.arguments[0]).includes("set_progress")).length;
  assert.ok(sent > 0 && sent <= 2 + (performance.now() - began) / 100, `${sent} reports`);
  assert.equal((await busy.result(pool, id)).progress, 300);
});
