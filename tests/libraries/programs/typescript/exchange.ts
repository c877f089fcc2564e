// One version of the library leaves jobs, and another one runs them.

import assert from "node:assert/strict";
import { Fatal, JobError, job } from "queen-jobs";
import { column, inTransaction, pool, runAll, until, withWorker } from "./support.js";

const seen: string[] = [];

const task = job<{ kind: string; text?: string }>({ queue: "exchange", name: "task" }, async (payload, context) => {
  let isFirst = false;
  await inTransaction(async (client) => {
    isFirst = await context.firstTime(client);
  });
  const { attempt, correlationId, headers } = context;
  seen.push([payload.kind, payload.text, attempt, isFirst, correlationId, headers.tenant].join());
  if (payload.kind === "dead" && isFirst) throw new Fatal("not now");
  if (payload.kind === "retried" && isFirst) throw new JobError("not now", { delay: "1h" });
});

async function enqueueUniqueJobs(text: string): Promise<void> {
  await task.enqueue(pool, { kind: "unique", text }, { uniquePerJob: "u", key: "customer" });
  await task.enqueue(pool, { kind: "replaced", text }, { uniquePerJob: "s", key: "customer", delay: "1h" });
  await task.enqueue(pool, { kind: "repeated", text }, { transactionId: "t" });
}

export async function enqueue(): Promise<void> {
  await task.enqueueMany(pool, [{ kind: "dead" }, { kind: "retried" }]);
  const cron = [task.cron("0 0 29 2 *", { kind: "schedule" }, { name: "leap day" })];
  await withWorker({ cron }, () => until(() => seen.length === 2));
  await task.enqueue(pool, { kind: "plain", text: "é😀" }, { correlationId: "c", headers: { tenant: 7 } });
  await task.enqueue(pool, { kind: "urgent" }, { priority: "urgent" });
  await task.enqueue(pool, { kind: "later" }, { delay: "1h" });
  await enqueueUniqueJobs("first");
}

export async function work(): Promise<void> {
  await enqueueUniqueJobs("second");
  const ids = "SELECT message_id FROM queen.timers UNION ALL SELECT message_id FROM queen.messages('exchange')";
  const results = await column(`SELECT queen.run_now('exchange', message_id) FROM (${ids}) m`);
  assert.equal(results.filter((result) => result === "due").length, 3);
  await pool.query("SELECT queen.dlq_move_v1(id) FROM queen.dlq('exchange')");
  await pool.query("SELECT queen.run_schedule('exchange', 'leap day')");
  await runAll({ jobs: [task], concurrency: 1 }, "exchange");
  assert.equal(seen[0], "urgent,,1,true,,");
  assert.deepEqual(seen.sort(), [
    "dead,,1,false,,",
    "later,,1,true,,",
    "plain,é😀,1,true,c,7",
    "repeated,first,1,true,,",
    "replaced,second,1,true,,",
    "retried,,2,false,,",
    "schedule,,1,true,,",
    "unique,first,1,true,,",
    "urgent,,1,true,,",
  ]);
}
