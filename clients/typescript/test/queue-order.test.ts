// The order in which a worker asks its queues. This needs no database.

import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueOrder } from "../dist/worker/queue-order.js";

for (const [quiet, popMs] of [[1, 1], [9, 1], [9, 9], [99, 9]] as const) {
  test(`${quiet} empty queues cost one pop of ${popMs} ms a turn, and save up no turns`, (t) => {
    let pops = 0;
    t.mock.method(performance, "now", () => pops * popMs);
    const queues = Array.from({ length: 1 + quiet }, (_, n) => String(n));
    const turns = new QueueOrder(queues, [], 16);
    const takeFrom = (busy: string[]) =>
      turns.order().find((queue) => {
        pops++;
        turns.record(queue, 16, busy.includes(queue) ? 16 : 0);
        return busy.includes(queue);
      });
    for (let n = 0; n < 1000; n++) takeFrom(["0"]);
    assert.ok(pops >= 1900 && pops <= 2000 + quiet, `${pops} pops`);
    // This is as long as a slow job.
    pops += 1000;
    assert.deepEqual(queues.map(() => takeFrom(queues)), [...queues.slice(1), "0"]);
  });
}

test("empty queues of a distant database take at most a fifth more time", (t) => {
  const [popMs, jobMs] = [20, 200];
  let time = 0;
  t.mock.method(performance, "now", () => time);
  const turns = new QueueOrder([..."0123456789"], [], 16);
  for (let n = 0; n < 1000; n++) {
    for (const queue of turns.order()) {
      time += popMs;
      turns.record(queue, 16, queue === "0" ? 16 : 0);
      if (queue === "0") break;
    }
    time += jobMs;
  }
  assert.ok(time <= 1.2 * 1000 * (popMs + jobMs), `${time} ms`);
});

test("slow first pops delay no queue", (t) => {
  let time = 0;
  t.mock.method(performance, "now", () => time);
  const turns = new QueueOrder(["quiet", "busy"], [], 16);
  time += 1000;
  turns.record("quiet", 16, 0);
  time += 1;
  turns.record("busy", 16, 16);
  assert.deepEqual(turns.order(), ["busy", "quiet"]);
  time += 200;
  assert.deepEqual(turns.order(), ["quiet", "busy"]);
});

for (const burst of [[16, 0], [15]]) {
  test(`a queue does not pay for its ${burst[0]} jobs from before an idle time`, (t) => {
    let time = 0;
    t.mock.method(performance, "now", () => time);
    const turns = new QueueOrder(["a", "b", "mail"], [], 16);
    for (const got of burst) turns.record("mail", 16, got);
    for (const queue of "ab") turns.record(queue, 16, 0);
    time += 3_600_000;
    const served = [1, 2, 3].map(() => {
      const [queue = ""] = turns.order();
      turns.record(queue, 1, 1);
      return queue;
    });
    assert.deepEqual(served.sort(), ["a", "b", "mail"]);
  });
}
