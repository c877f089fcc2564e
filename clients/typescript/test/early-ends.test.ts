// A function that may have stopped early, or has taken too long, does not complete its job.

import assert from "node:assert/strict";
import { once as onEvent } from "node:events";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import { type AnyJob, type Context, Deferred, job, once, publish, Subscriber } from "queen-jobs";
import { BOOK, booked, deadCodes, options, outcomesOf } from "./ledger.js";
import { inTransaction, newQueue, pool, settled, subscribeUntil, until, withWorker } from "./support.js";

pool.options.max = 10;

/** Stops a worker with a long grace period once the job has started. */
async function stopDuring(task: AnyJob, hasStarted: () => unknown): Promise<string> {
  const id = await task.enqueue(pool, undefined);
  await withWorker({ jobs: [task], grace: "1h" }, () => until("the start", hasStarted));
  return task.state(pool, id);
}

describe("at a shutdown", { concurrency: 4 }, () => {
  test("a job that returns after `stopping` is given back, and once rolls it back", async (t) => {
    const attempts: number[] = [];
    const task = job(
      options(1),
      once(pool, async (_, tx, { queue, attempt, stopping }) => {
        for (const row of [1, 2, 3]) {
          if (stopping.aborted) return;
          await tx.query(BOOK, [queue, row]);
          if (row === 1 && attempts.push(attempt) === 1) await onEvent(stopping, "abort");
        }
      }),
    );
    const outcomes = outcomesOf(t, task.queue);
    assert.deepEqual([await stopDuring(task, () => attempts.length), await booked(task.queue)], ["waiting", []]);
    await withWorker({ jobs: [task] }, () => settled(task.queue));
    assert.deepEqual(
      [attempts, outcomes, await booked(task.queue)],
      [
        [1, 1],
        ["given_back", "done"],
        [1, 2, 3],
      ],
    );
  });

  const ends: Record<string, [(context: Context) => unknown, string, string]> = {
    returns: [() => {}, "waiting", "given_back"],
    "commits `complete`": [({ complete }) => inTransaction("COMMIT", complete), "done", "done"],
    "defers itself": [() => Promise.reject(new Deferred("later", { delay: "1h" })), "waiting", "deferred"],
  };
  for (const [how, [end, state, outcome]] of Object.entries(ends)) {
    test(`a job that ${how} after \`stopping\` has the outcome ${outcome}`, async (t) => {
      let hasStarted = false;
      const task = job(options(1), async (_, context) => {
        hasStarted = true;
        await onEvent(context.stopping, "abort");
        await end(context);
      });
      const outcomes = outcomesOf(t, task.queue);
      assert.deepEqual([await stopDuring(task, () => hasStarted), outcomes], [state, [outcome]]);
    });
  }

  test("a job that takes `signal` and logs its context is completed within the grace period, also under once", async () => {
    let [started, log] = [0, [] as string[]];
    const work = async (context: Context) => {
      const { signal } = context;
      assert.ok(inspect(context) && JSON.stringify({ ...context }));
      started++;
      await until("the stop", () => signal.aborted || log.some((line) => line.startsWith("the worker stops")));
    };
    const common = options(1);
    const jobs = [
      job(common, (_, context) => work(context)),
      job(
        { ...common, name: "once" },
        once(pool, (_, _tx, context) => work(context)),
      ),
    ];
    const ids = await Promise.all(jobs.map((task) => task.enqueue(pool)));
    await withWorker({ jobs, grace: "1h" }, (lines) => {
      log = lines;
      return until("the starts", () => started === 2);
    });
    for (const id of ids) assert.equal(await jobs[0]?.state(pool, id), "done");
  });

  test("a batch of events whose handler returns after `stopping` comes again", async () => {
    const [queue, sizes] = [newQueue(), [] as number[]];
    const subscriber = new Subscriber({ queue, group: "g", grace: "1h" });
    subscriber.onBatch(
      { type: "*", size: 9 },
      ({ length }, { stopping }) => sizes.push(length) === 1 && onEvent(stopping, "abort"),
    );
    for (const n of [1, 2]) await publish(pool, queue, { n });
    await subscribeUntil(subscriber, () => sizes.length === 1);
    await new Subscriber({ queue, group: "g", untilEmpty: true })
      .onBatch({ type: "*", size: 9 }, ({ length }) => sizes.push(length))
      .run(pool.options, { signal: new AbortController().signal });
    assert.deepEqual(sizes, [2, 2]);
  });
});

const TIMEOUT = "50ms";

/** Blocks the event loop for longer than the timeout, without using the processor. */
function block(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 80);
}

const LATE: Record<string, (payload: undefined, context: Context) => unknown> = {
  "returns after its signal": (_, { signal }) => signal.aborted || onEvent(signal, "abort"),
  "calls `complete` after its signal": async (_, { signal, complete }) => {
    if (!signal.aborted) await onEvent(signal, "abort");
    await inTransaction("COMMIT", complete);
  },
  "blocks the event loop": block,
  "blocks it after an await": () => Promise.resolve().then(block),
  "blocks it, and then defers itself": () => {
    block();
    throw new Deferred("later", { delay: "0s" });
  },
  "blocks it under once": once(pool, async (_, tx, { queue }) => {
    await tx.query(BOOK, [queue, 1]);
    block();
  }),
};

for (const [how, handler] of Object.entries(LATE)) {
  test(`an attempt fails after its timeout if the function ${how}`, async (t) => {
    const task = job({ ...options(1), timeout: TIMEOUT }, handler);
    const outcomes = outcomesOf(t, task.queue);
    await task.enqueue(pool, undefined);
    await withWorker({ jobs: [task] }, () => until("the end", () => outcomes.length));
    assert.deepEqual(
      [outcomes, await deadCodes(task.queue), await booked(task.queue)],
      [["dead"], ["retries_exhausted"], []],
    );
  });
}

test("a job that has ended in time is done, although the next job of its pop blocks the event loop", async () => {
  const common = options(1);
  const quick = job({ ...common, name: "quick", timeout: "1s" }, async () => {});
  const slow = job(
    { ...common, name: "slow" },
    () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100),
  );
  for (const task of [quick, slow]) await task.enqueue(pool);
  await withWorker({ jobs: [quick, slow] }, () => settled(common.queue));
  assert.deepEqual(await deadCodes(common.queue), []);
});
