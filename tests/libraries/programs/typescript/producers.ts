import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { drizzle } from "drizzle-orm/node-postgres";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import type { Cancelled, Context, Database, EnqueueOptions, Job, JobOptions, JobState } from "queen-jobs";
import { Fatal, job, PayloadError, type Priority, type Query, type Schema } from "queen-jobs";
import { type Captured, type CapturedJobs, capture, runJob } from "queen-jobs/testing";
import { z } from "zod";
import { column, inTransaction, pool, runAll, url } from "./support.js";

/** Returns a job, and the list of the payloads with which it has run. */
function recorder(queue: string, more: Partial<JobOptions> = {}): [Job<{ n: string }>, string[]] {
  const seen: string[] = [];
  return [job({ queue, name: "record", ...more }, ({ n }: { n: string }) => seen.push(n)), seen];
}

test("a job is part of the transaction of each driver", async (t) => {
  const [record, seen] = recorder("drivers");
  const { host, port, user, database } = new pg.Client(url);
  const sql = postgres({ host, port, user, database });
  t.after(() => sql.end());
  const kysely = new Kysely<object>({ dialect: new PostgresDialect({ pool }) });
  const asFunction =
    (client: pg.PoolClient): Query =>
    async (text, values) =>
      (await client.query(text, values)).rows;
  const transactions: ((action: (transaction: Database) => Promise<unknown>) => Promise<unknown>)[] = [
    (action) => inTransaction((client) => action(client)),
    (action) => inTransaction((client) => action(asFunction(client))),
    (action) => sql.begin((tx) => action(tx)),
    (action) => drizzle(pool).transaction((tx) => action(tx)),
    (action) => kysely.transaction().execute((tx) => action(tx)),
  ];
  for (const transaction of transactions) {
    const undone = transaction(async (tx) => {
      await record.enqueueMany(tx, [{ n: "undone" }]);
      throw new Error("roll back");
    });
    await assert.rejects(undone, /roll back/);
    await transaction((tx) => record.enqueue(tx, { n: "kept" }));
  }
  await runAll({ jobs: [record] }, "drivers");
  assert.deepEqual(seen, Array(5).fill("kept"));
});

test("the function knows its job", async () => {
  const contexts: Context[] = [];
  const remember = job({ queue: "context", name: "remember" });
  const id: string = await remember.enqueue(pool, undefined, { correlationId: "c", headers: { tenant: 1 } });
  await runAll({ jobs: [remember.handle((_, context) => contexts.push(context))] }, "context");
  const [c] = contexts;
  assert.ok(c?.enqueuedAt instanceof Date);
  assert.deepEqual([c.id, c.name, c.queue, c.correlationId, c.headers.tenant], [id, "remember", "context", "c", 1]);
  assert.deepEqual([c.attempt, c.maxAttempts, c.isLastAttempt, c.deferrals], [1, 13, false, 0]);
});

test("jobs wait, expire and are cancelled", async () => {
  const [record, seen] = recorder("times");
  const [yesterday, tomorrow] = [new Date(Date.now() - 86_400_000), new Date(Date.now() + 86_400_000)];
  const enqueue = (n: string, options?: EnqueueOptions) => record.enqueue(pool, { n }, options);
  const states = (...ids: string[]): Promise<JobState[]> => Promise.all(ids.map((id) => record.state(pool, id)));
  const [delayed, fixed] = [await enqueue("later", { delay: "1d" }), await enqueue("later", { at: tomorrow })];
  const waiting = await enqueue("cancelled");
  assert.deepEqual(await states(delayed, fixed, waiting), ["scheduled", "scheduled", "waiting"]);
  const cancelled: Cancelled[] = [];
  for (const id of [waiting, delayed, randomUUID()]) cancelled.push(await record.cancel(pool, id));
  assert.deepEqual(cancelled, ["cancelled", "cancelled", "unknown"]);
  const done = await enqueue("due", { at: yesterday, deadline: tomorrow });
  const expired = await enqueue("expired", { deadline: yesterday });
  await runAll({ jobs: [record] }, "times");
  assert.deepEqual(seen, ["due"]);
  assert.deepEqual(await states(done, expired, delayed, fixed), ["done", "dead", "unknown", "scheduled"]);
  assert.equal(await record.cancel(pool, done), "done");
});

test("the same job is stored once", async () => {
  const [record, seen] = recorder("unique");
  const enqueue = (n: string, options: EnqueueOptions) => record.enqueue(pool, { n }, options);
  for (const options of [{ uniquePerJob: "u" }, { uniquePerJob: "u", key: "k" }, { transactionId: "t" }]) {
    assert.equal(await enqueue("first", options), await enqueue("second", options));
  }
  await enqueue("replaced", { uniquePerJob: "s", delay: "1h" });
  await enqueue("last", { uniquePerJob: "s", delay: "0s" });
  await runAll({ jobs: [record] }, "unique");
  await enqueue("again", { uniquePerJob: "u" });
  await enqueue("repeated", { transactionId: "t" });
  await runAll({ jobs: [record] }, "unique");
  assert.deepEqual(seen.sort(), ["again", "first", "first", "first", "last"]);
  assert.deepEqual(await column("SELECT timer_key FROM queen.timers WHERE queue = 'unique'"), []);
});

test("a unique job can wait while another runs", async () => {
  const runs = { settled: [] as number[], started: [] as number[] };
  for (const uniqueUntil of ["settled", "started"] as const) {
    const refresh: Job<{ n: number }> = job({ queue: `until-${uniqueUntil}`, name: "refresh" }, async ({ n }) => {
      runs[uniqueUntil].push(n);
      if (n === 1) await refresh.enqueue(pool, { n: 2 }, { uniquePerJob: "u", uniqueUntil });
    });
    await refresh.enqueue(pool, { n: 1 }, { uniquePerJob: "u", uniqueUntil });
    await runAll({ jobs: [refresh] }, refresh.queue);
  }
  assert.deepEqual(runs, { settled: [1], started: [1, 2] });
});

test("priorities and ranked queues come first", async () => {
  const [record, seen] = recorder("priorities", { priority: "low" });
  assert.equal(new Set(await record.enqueueMany(pool, [{ n: "low" }, { n: "low" }])).size, 2);
  for (const priority of ["normal", "urgent"] satisfies Priority[]) {
    await record.enqueue(pool, { n: priority }, { priority });
  }
  await recorder("ranked")[0].enqueue(pool, { n: "ranked" });
  await runAll({ jobs: [record], concurrency: 1, queues: ["ranked"] }, "priorities");
  assert.deepEqual(seen, ["ranked", "urgent", "normal", "low", "low"]);
});

const schema: Schema<{ day: string }, { day: Date }> = z.object({ day: z.iso.date().transform((d) => new Date(d)) });

test("a schema types and checks the payload", async () => {
  const years: number[] = [];
  const ship = job({ queue: "typed", name: "ship", schema }, ({ day }) => years.push(day.getUTCFullYear()));
  await ship.enqueue(pool, { day: "2030-01-02" });
  const namesTheDay = (error: unknown) => error instanceof PayloadError && error.issues[0]?.path?.[0] === "day";
  // @ts-expect-error: the day must be a text
  await assert.rejects(ship.enqueue(pool, { day: 1 }), namesTheDay);
  await runAll({ jobs: [ship] }, "typed");
  assert.deepEqual(years, [2030]);
});

test("capture keeps jobs and runs them, and runJob calls a function", async () => {
  const child = job<{ year: number }>({ queue: "captured", name: "child" });
  const parent = job({ queue: "captured", name: "parent", schema }, async ({ day }, { attempt, headers }) => {
    if (attempt > 1) return headers.h;
    return child.enqueue(pool, { year: day.getUTCFullYear() });
  });
  const jobs: CapturedJobs = await capture(() => parent.enqueue(pool, { day: "2030-01-02" }, { delay: "1h" }));
  const [kept]: Captured<{ day: string }>[] = jobs.of(parent);
  assert.deepEqual([kept?.name, kept?.payload.day, kept?.options.delay], ["parent", "2030-01-02", "1h"]);
  const failing = child.handle(({ year }) => Promise.reject(new Fatal(`${year}`)));
  await assert.rejects(jobs.run(failing), /2030/);
  assert.equal(await runJob(parent, { day: "2030-01-02" }, { attempt: 2, headers: { h: 7 } }), 7);
  assert.deepEqual(await column("SELECT queue FROM queen.queues WHERE queue = 'captured'"), []);
});
