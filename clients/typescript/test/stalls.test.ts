// Which facts make a worker say that it cannot work.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Pool, type PoolFacts, Wait } from "../dist/once/pool.js";
import { Shortage } from "../dist/once/shortage.js";
import { type Facts, stallsOf } from "../dist/worker/stalls.js";

const BUSY = { size: 4, live: 4, ended: 0, unchangedFor: 180, jobsWaitFor: 180, othersWaitFor: 0, hasHandlerTimedOut: false };
const NEW = { defaults: { onceLeavesConnection: true, stallsFailProbe: true } };
const REFUSED = { refusedLogin: { error: "no", seconds: 60 } };
const HIDDEN = { size: undefined, othersWaitFor: undefined };

const CASES: [string, Partial<PoolFacts>, Partial<Facts>, string][] = [
  ["long handlers", {}, {}, ""],
  ["long handlers beside a spare connection", { live: 3, othersWaitFor: undefined }, NEW, ""],
  ["a brief lookup", { othersWaitFor: 1 }, {}, ""],
  ["waiters while handlers finish", { othersWaitFor: 99, unchangedFor: 1 }, {}, ""],
  ["lasting waiters", { othersWaitFor: 10 }, {}, "exhausted"],
  ["a handler with the pool's timeout", { hasHandlerTimedOut: true }, {}, "exhausted"],
  ["a full hidden pool", HIDDEN, NEW, "suspected"],
  ["a hidden pool with room", { ...HIDDEN, jobsWaitFor: 0 }, NEW, ""],
  ["some ended attempts", { live: 0, ended: 2 }, NEW, ""],
  ["only ended attempts", { live: 0, ended: 3 }, NEW, "ended, probe"],
  ["only ended attempts in a hidden pool", { ...HIDDEN, live: 0, ended: 1, failure: { error: undefined } }, {}, "ended"],
  ["only ended attempts in an outage", { live: 0, ended: 3 }, { ...NEW, answerAge: 60 }, "ended"],
  ["a job without a connection", { live: 0, failure: { error: "no" } }, NEW, "no connection"],
  ["a refused login", {}, { ...NEW, ...REFUSED }, "login, probe"],
  ["a refused login with older defaults", {}, REFUSED, "login"],
  ["a refused login beside a job", {}, { ...NEW, ...REFUSED, runningJobs: 1 }, "login"],
];

for (const [title, pool, facts, expected] of CASES) {
  test(`${title}: ${expected || "no alarm"}`, () => {
    const pools = [{ ...BUSY, failure: undefined, ...pool }];
    const stalls = stallsOf({ pools, refusedLogin: undefined, runningJobs: 0, answerAge: 1, defaults: {}, ...facts });
    assert.equal(stalls.map(({ kind, failsProbe }) => (failsProbe ? `${kind}, probe` : kind)).join(), expected);
  });
}

const hold = (pool: Pool) => pool.move(pool.borrow(0, {}), "live");

test("handlers may take turns with the spare connection", (t) => {
  let time = 0;
  t.mock.method(performance, "now", () => time);
  for (const [size, waiting, expected] of [[3, 1, 0], [3, 2, 10], [2, 1, 0], [2, 2, 10]] as const) {
    const pool = new Pool({ identity: {}, size: () => size, waiting: () => waiting });
    hold(pool);
    hold(pool);
    pool.sample();
    time += 10_000;
    assert.equal(pool.sample().othersWaitFor, expected);
  }
});

test("a connection ends the failure of its pool, but not that of another function", () => {
  const errors = [new Pool({ identity: {}, size: () => 2 }), new Pool()].map((pool) => {
    pool.noteFailure("refused");
    hold(pool);
    return pool.sample().failure?.error;
  });
  assert.deepEqual(errors, [undefined, "refused"]);
});

test("jobs without a connection are offered once a minute, and otherwise make room", (t) => {
  const shortage = new Shortage(1);
  for (const [time, waited, job] of [[0, 1, 2], [1, 1, 2], [10, 1, 20], [10, 30, 62], [60, 1, 2], [69, 200, 300]] as const) {
    assert.deepEqual(shortage.pausesAfter(waited, time), job === 2 ? { job, queue: 10 } : { job });
  }
  assert.deepEqual([shortage.lasts(400), shortage.lasts(500)], [true, false]);
  let time = 0;
  t.mock.method(performance, "now", () => time);
  const wait = new Wait(new Pool());
  assert.ok(wait.pauseAfter("refused", "no", { isImpatient: true }));
  time = 1000;
  assert.ok(wait.pauseAfter("refused", "no", {}));
  assert.equal(wait.pauseAfter("refused", "no", { isImpatient: true }), undefined);
});
