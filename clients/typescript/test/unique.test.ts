import assert from "node:assert/strict";
import { test } from "node:test";
import { type Job, job } from "queen-jobs";
import { capture } from "queen-jobs/testing";
import { column, newQueue, pool, until } from "./support.js";

const PLACES: Record<string, (action: () => Promise<void>) => Promise<unknown>> = {
  "in the database": (action) => action(),
  "under capture": capture,
};

for (const [where, within] of Object.entries(PLACES)) {
  test(`${where}, uniquePerJob counts only among jobs of one type`, async (t) => {
    const log = t.mock.method(console, "error", () => {});
    const queue = newQueue();
    const [welcome, invoice] = [job({ queue, name: "welcome" }), job({ queue, name: "invoice" })];
    await within(async () => {
      const ids = [];
      for (const one of [welcome, invoice, welcome])
        ids.push(await one.enqueue(pool, undefined, { uniquePerJob: "42" }));
      assert.deepEqual([ids[0] === ids[1], ids[0] === ids[2]], [false, true]);
    });
    assert.equal(log.mock.callCount(), 0);
  });

  test(`${where}, the option unique is refused with the name of the right one`, async () => {
    const task = job({ queue: newQueue(), name: "task" });
    const refusal = { name: "TypeError", message: /no option `unique`; there are .*uniquePerJob/ };
    await within(async () => {
      // @ts-expect-error: the compiler refuses it, too.
      await assert.rejects(task.enqueue(pool, undefined, { unique: "42" }), refusal);
      await assert.rejects(task.enqueueMany(pool, [undefined], { unique: "42" } as never), refusal);
    });
  });
}

test("a delayed unique job holds its key once it is due", async () => {
  const task = job<number>({ queue: newQueue(), name: "task" });
  const id = await task.enqueue(pool, 1, { uniquePerJob: "7", delay: "1ms" });
  await until("its time", async () => {
    // The server may have no background worker.
    await pool.query("CALL queen.run_timers()");
    return !(await column("SELECT 1 FROM queen.timers WHERE queue = $1", task.queue)).length;
  });
  assert.equal(await task.enqueue(pool, 2, { uniquePerJob: "7" }), id);
});

test("under capture, a delayed unique job holds its key while it runs", async () => {
  const seen: number[] = [];
  const task: Job<number> = job({ queue: "q", name: "task" }, async (n: number) => {
    if (seen.push(n) === 1) await task.enqueue(pool, 2, { uniquePerJob: "7" });
  });
  await (await capture(() => task.enqueue(pool, 1, { uniquePerJob: "7", delay: "1h" }))).run();
  assert.deepEqual(seen, [1]);
});

test("a delayed job may have a key that is no transaction id", async () => {
  const task = job({ queue: newQueue(), name: "task" });
  for (const unique of ["a\u0085b", "a\nb", "a".repeat(65_536)]) {
    await task.enqueue(pool, undefined, { uniquePerJob: `${unique}${"b".repeat(512)}`, key: "ada", delay: "1h" });
  }
  assert.deepEqual(await column("SELECT count(*)::int FROM queen.timers WHERE queue = $1", task.queue), [3]);
});
