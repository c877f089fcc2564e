// The pauses of a worker in a fast stream of jobs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { job } from "queen-jobs";
import { Connection } from "../dist/worker/connection/connection.js";
import { JobStream } from "../dist/worker/job-stream.js";
import { newQueue, pool, settled, until, withWorker } from "./support.js";

/** Returns whether the worker pauses after each of these rounds, which are 3 ms apart. */
function pausesAfter(rounds: number[]): boolean[] {
  const stream = new JobStream();
  return rounds.map((jobs, index) => {
    stream.beginRound();
    stream.noteNewJobs("q", jobs);
    return stream.shouldPause(index * 0.003);
  });
}

test("a slow stream causes no pause", () => {
  assert.deepEqual(pausesAfter([1, 7, 0, 7]), [false, false, false, false]);
});

test("pauses go on while they gather jobs, and end with the stream", () => {
  assert.deepEqual(pausesAfter([8, 30, 9, 40, 0]), [true, true, true, true, false]);
});

test("callers that each wait for their job get ever fewer pauses, down to one in 160 ms", () => {
  const pauses = pausesAfter(Array(170).fill(16)).flatMap((pauses, round) => (pauses ? [round] : []));
  assert.deepEqual(pauses, [0, 8, 23, 51, 106, 161]);
});

test("eight new jobs save the wait before the next pop, and eight old ones do not", async (t) => {
  const statements: string[] = [];
  const { fetch, callWaiting } = Connection.prototype;
  t.mock.method(Connection.prototype, "fetch", function (this: Connection, ...given: Parameters<typeof fetch>) {
    if (given[0].includes("queen.pop_jobs")) statements.push("pop");
    return fetch.apply(this, given);
  });
  t.mock.method(Connection.prototype, "callWaiting", function (this: Connection, ...given: Parameters<typeof callWaiting>) {
    statements.push("wait");
    return callWaiting.apply(this, given);
  });
  const task = job({ queue: newQueue(), name: "task" }, async (_: { n: number }) => {});
  const payloads = Array.from({ length: 8 }, (_, n) => ({ n }));
  const skipsWait = async () => {
    await settled(task.queue);
    await until("the wait", () => statements.at(-1) === "wait");
    return statements.splice(0).join().includes("pop,pop");
  };
  await task.enqueueMany(pool, payloads);
  await pool.query("SELECT pg_sleep(0.11)");
  await withWorker({ jobs: [task] }, async () => {
    assert.equal(await skipsWait(), false);
    // On a busy machine, jobs can be too old when they arrive.
    await until("a pause", async () => {
      await task.enqueueMany(pool, payloads);
      return skipsWait();
    });
  });
});
