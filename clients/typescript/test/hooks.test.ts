import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { afterAttempt, aroundAttempt, beforeEnqueue, Deferred, type EndedAttempt, Fatal, job } from "queen-jobs";
import { capture } from "queen-jobs/testing";
import { z } from "zod";
import { column, newQueue, pool, settled, until, withWorker } from "./support.js";

const unreached = () => assert.fail("the database was asked");

test("beforeEnqueue gives each job its own headers, also under capture, but not a schedule", async (t) => {
  const task = job<number>({ queue: newQueue(), name: "task" });
  let calls = 0;
  t.after(
    beforeEnqueue(({ name, queue, headers }) => {
      assert.deepEqual([name, queue], [task.name, task.queue]);
      (headers.numbers as number[]).push(++calls);
    }),
  );
  const options = { headers: { numbers: [0] } };
  await task.enqueueMany(pool, [1, 2], options);
  const captured = await capture(() => task.enqueue(unreached, 3, options));
  task.cron("@daily", 4, options);
  const stored = await column("SELECT headers -> 'numbers' FROM queen.pop($1, batch => 9)", task.queue);
  assert.deepEqual([...stored, captured.of(task)[0]?.options.headers?.numbers].map(String), ["0,1", "0,2", "0,3"]);
  assert.deepEqual([calls, options], [3, { headers: { numbers: [0] } }]);
});

test("a hook that throws, is async or sets what is no JSON makes enqueue fail before any statement", async () => {
  const task = job({ queue: "q", name: "task" });
  const faults = [
    [() => assert.fail("no tenant"), /no tenant/],
    [async () => {}, /must not be async/],
    [({ headers }: { headers: object }) => Object.assign(headers, { at: new Date() }), /`headers.at`/],
  ] as const;
  for (const [hook, error] of faults) {
    const remove = beforeEnqueue(hook);
    await assert.rejects(task.enqueue(unreached).finally(remove), error);
  }
  await assert.rejects(task.enqueue(unreached), /the database was asked/);
  assert.throws(() => afterAttempt("log" as never), TypeError);
});

test("aroundAttempt nests, sees the error, and is the scope of onError, the log and afterAttempt", async (t) => {
  const [scope, seen] = [new AsyncLocalStorage<string>(), [] as string[]];
  const note = (what: string) => void seen.push(`${what} in ${scope.getStore()}`);
  t.after(aroundAttempt(({ name }, run) => scope.run(name, run)));
  t.after(aroundAttempt((_, run) => run().catch((error) => note(error.message))));
  t.after(afterAttempt(({ outcome }) => note(outcome)));
  const task = job({ queue: newQueue(), name: "task" }, () => {
    note("function");
    throw new Fatal("error");
  });
  await task.enqueue(pool);
  const logger = { info() {}, warn() {}, error: () => note("log") };
  await withWorker({ jobs: [task], logger, onError: () => note("onError") }, () => settled(task.queue));
  assert.deepEqual(
    seen,
    ["function", "error", "onError", "log", "dead"].map((what) => `${what} in task`),
  );
});

test("a job is not done if a hook has not run it", async (t) => {
  t.after(aroundAttempt(() => {}));
  const task = job({ queue: newQueue(), name: "task", retry: { attempts: 1 } }, () => {});
  await task.enqueue(pool);
  assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /dead letter.*has not called `run`/);
});

test("afterAttempt learns each outcome once, and its errors change nothing", async (t) => {
  const ended: EndedAttempt[] = [];
  t.after(afterAttempt(() => assert.fail("at once")));
  t.after(afterAttempt(() => Promise.reject(new Error("later"))));
  t.after(afterAttempt((attempt) => ended.push(attempt)));
  let finish: (() => void) | undefined;
  const options = { queue: newQueue(), name: "task", retry: { firstPause: "1ms" }, schema: z.string() } as const;
  const task = job(options, (kind, { attempt, deferrals }) => {
    if (kind === "hangs") return new Promise<void>((resolve) => (finish = resolve));
    if (deferrals === 0) throw new Deferred("not yet", { delay: "1ms" });
    if (attempt === 1) throw new Error("busy");
  });
  await task.enqueueMany(pool, ["flaky", "hangs"]);
  for (const message of ['{"job_type": "fax", "payload": {}}', '{"job_type": "task", "payload": 1}', "[]"]) {
    await pool.query("SELECT queen.push($1, $2)", [task.queue, message]);
  }
  const log = await withWorker({ jobs: [task], grace: "0s", unknownJobsWait: "0s" }, () =>
    until("the attempts", () => finish && ended.length === 6),
  );
  finish?.();
  await new Promise(setImmediate);
  const lines = ended.map(({ context, outcome, error }) => `${context.name} ${outcome}: ${(error as Error)?.message}`);
  assert.deepEqual(lines.sort(), [
    " dead: malformed envelope",
    "fax dead: no handler for job type `fax`",
    "task dead: the schema of the job `task` refuses `payload`",
    "task deferred: not yet",
    "task done: undefined",
    "task given_back: the worker stops",
    "task retry: busy",
  ]);
  assert.ok((ended.at(-1)?.duration ?? 0) > 1.9, "the last one has had its time to clean up");
  assert.ok((ended.find(({ outcome }) => outcome === "done")?.waited ?? 0) >= 0.001);
  assert.equal(log.match(/a hook of `afterAttempt` has failed/g)?.length, 14);
});
