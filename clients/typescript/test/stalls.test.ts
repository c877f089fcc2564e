// Which facts make a worker say that it cannot work.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { PoolFacts } from "../dist/once/pool.js";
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
