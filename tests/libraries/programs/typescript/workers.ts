import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { AnyJob, ConnectionOptions, Context, CronOptions, Duration, GroupOption, Handler } from "queen-jobs";
import { Deferred, Fatal, JobError, job, LeaseLostError, type Logger, type RetryOptions } from "queen-jobs";
import { type Schedule, Worker } from "queen-jobs";
import { z } from "zod";
import { column, deadLetters, inTransaction, options, pool, runAll, settled, until, url, withWorker } from "./support.js";

const HOUR_MS = 3_600_000;
const retry: RetryOptions = { attempts: 3, firstPause: "1ms", factor: 1.5, maxPause: "5ms", jitter: 0 };

test("what a function throws decides what becomes of its job", async () => {
  const runs: Record<string, string[]> = { done: [], fatal: [], broken: [], flaky: [], deferred: [] };
  const handler: Handler<{ kind: string }> = ({ kind }, { attempt, deferrals }) => {
    runs[kind]?.push(`${attempt}+${deferrals}`);
    if (kind === "fatal") throw new Fatal("no such mailbox");
    if (kind === "broken") throw new RangeError("broken");
    if (kind === "flaky" && attempt === 1) throw new JobError("busy", { delay: "0s", cause: 429 });
    if (kind === "deferred" && deferrals === 0) throw new Deferred("wait", { delay: "0s" });
  };
  const act = job({ queue: "outcomes", name: "act", retry, schema: z.object({ kind: z.string() }) }, handler);
  const payloads = Object.keys(runs).map((kind) => ({ kind }));
  const ids = await act.enqueueMany(pool, payloads);
  for (const message of ['{"job_type": "unknown", "payload": {}}', '{"job_type": "act", "payload": {}}', "[]"]) {
    await pool.query("SELECT queen.push('outcomes', $1::jsonb)", [message]);
  }
  const [errors, lines] = [new Map<string, unknown>(), [] as string[]];
  const logger: Logger = { info() {}, warn() {}, error: (line) => void lines.push(line) };
  const onError = (error: unknown, { id }: { id: string }) => errors.set(id, error);
  await runAll({ jobs: [act], logger, onError, unknownJobsWait: "0s" }, "outcomes");
  assert.deepEqual(runs, {
    done: ["1+0"],
    fatal: ["1+0"],
    broken: ["1+0", "2+0", "3+0"],
    flaky: ["1+0", "2+0"],
    deferred: ["1+0", "1+1"],
  });
  assert.deepEqual(await Promise.all(ids.map((id) => act.state(pool, id))), ["done", "dead", "dead", "done", "done"]);
  const codes = ["decode_error", "fatal", "malformed_envelope", "no_handler", "retries_exhausted"];
  assert.deepEqual(await deadLetters("outcomes"), codes);
  assert.ok(errors.get(ids[2] ?? "") instanceof RangeError);
  assert.match(lines.join(), /no such mailbox/);
  const names = ["completedRetentionSeconds", "deadLetterTo", "maxDeliveries"];
  assert.deepEqual(await options("outcomes", ...names), [604_800, "", 20]);
});

test("an attempt has a time limit", async () => {
  const timeout: Duration = "10ms";
  const hang = job({ queue: "timeout", name: "hang", timeout, retry: { attempts: 1 } }, (_, { signal }) =>
    sleep(HOUR_MS, null, { signal }),
  );
  await hang.enqueue(pool);
  await runAll({ jobs: [hang] }, "timeout");
  assert.deepEqual(await deadLetters("timeout"), ["retries_exhausted"]);
});

test("a job completes in the transaction of its change", async () => {
  await pool.query("CREATE TABLE ledger (attempt int)");
  const book = job({ queue: "ledger", name: "book", retry }, (_, { attempt, complete, firstTime }) =>
    inTransaction(async (client) => {
      if (await firstTime(client)) await client.query("INSERT INTO ledger VALUES ($1)", [attempt]);
      if (attempt === 1) throw new Error("rolled back");
      await complete(client);
    }),
  );
  await book.enqueue(pool);
  await runAll({ jobs: [book] }, "ledger");
  assert.deepEqual(await column("SELECT attempt FROM ledger"), [2]);
});

test("a cancelled job cannot complete", async () => {
  const seen: unknown[] = [];
  const late: AnyJob = job({ queue: "lost", name: "late" }, async (_, { id, complete }) => {
    seen.push(await late.state(pool, id), await late.cancel(pool, id));
    await complete(pool).catch((error) => seen.push(error instanceof LeaseLostError));
  });
  await late.enqueue(pool, {});
  await runAll({ jobs: [late] }, "lost");
  assert.deepEqual(seen, ["running", "running", true]);
});

test("each group gets the jobs of a key in order", async () => {
  const step = job<{ n: number }>({ queue: "ordered", name: "step", retry });
  const [, , last = ""] = await step.enqueueMany(pool, [{ n: 0 }, { n: 1 }, { n: 2 }], { key: "customer" });
  for (const group of ["billing", "mail"]) {
    const [seen, ofGroup]: [number[], GroupOption] = [[], { group }];
    const handled = step.handle(({ n }, { attempt }) => {
      seen.push(n);
      if (n === 0 && attempt === 1) throw new Error("once more");
    });
    const isDone = async () => (await step.state(pool, last, ofGroup)) === "done";
    await withWorker({ jobs: [handled], group, ordered: true, start: "oldest" }, () => until(isDone));
    assert.deepEqual(seen, [0, 0, 1, 2]);
    assert.equal(await step.cancel(pool, last, ofGroup), "done");
  }
});

test("a signal stops the worker, which gives a job back after the grace time", async () => {
  const contexts: Context[] = [];
  const slow = job({ queue: "stop", name: "slow" }, (_, context) =>
    sleep(contexts.push(context) === 1 ? HOUR_MS : 0, null, { signal: context.signal }),
  );
  await slow.enqueue(pool);
  const running = new Worker({ jobs: [slow], grace: "10ms", lease: "1h" }).run(url);
  await until(() => contexts.length > 0);
  process.kill(process.pid, "SIGTERM");
  await running;
  assert.ok(contexts[0]?.stopping.aborted);
  await runAll({ jobs: [slow] }, "stop");
  assert.deepEqual([contexts[0].attempt, contexts[1]?.attempt], [1, 1]);
});

test("unknown jobs can wait", async () => {
  const [unknown, known] = [job({ queue: "new", name: "unknown" }), job({ queue: "new", name: "known" }, () => {})];
  const [first, second] = [await unknown.enqueue(pool), await known.enqueue(pool)];
  const isDone = async () => (await known.state(pool, second)) === "done";
  await withWorker({ jobs: [known], unknownJobsWait: "1h", concurrency: 1 }, () => until(isDone));
  assert.equal(await unknown.state(pool, first), "waiting");
});

test("a worker declares its queues and schedules", async () => {
  const seen: unknown[] = [];
  const report = job<{ pages: number }>({ queue: "cron", name: "report", rate: { limit: 14, per: "1m" } }, (p, c) =>
    seen.push(`${p.pages} ${c.headers.h}`),
  );
  const long: CronOptions = { name: "long", priority: "low", headers: { h: 7 } };
  const cron: Schedule[] = [
    report.cron("0 0 29 2 * Europe/Berlin", { pages: 1 }, { key: "k" }),
    report.cron("0 0 29 2 *", { pages: 9 }, long),
  ];
  await new Worker({ cron, keepFinished: "1h" }).declare(pool.options satisfies ConnectionOptions);
  const names = ["rateLimit", "ratePeriodSeconds", "completedRetentionSeconds", "maxDeliveries"];
  assert.deepEqual(await options("cron", ...names), [14, 60, 3600, 20]);
  const schedules = "SELECT concat_ws(' ', name, time_zone, partition) FROM queen.schedules ORDER BY 1";
  assert.deepEqual(await column(schedules), ["long UTC __LOW__", "report Europe/Berlin k"]);
  await pool.query("SELECT queen.run_schedule(queue, name) FROM queen.schedules");
  await withWorker({ cron }, () => settled("cron"));
  assert.deepEqual(seen.sort(), ["1 undefined", "9 7"]);
});
