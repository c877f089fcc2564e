// Which queues a worker pops, and in which order.

import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueOrder } from "../dist/worker/queue-order.js";
import { readyQueues } from "../dist/worker/statements.js";
import { column, vectors } from "./support.js";

interface Case {
  title: string;
  queues: string[];
  ranked: number;
  rounds: {
    ms: number;
    wait?: string[];
    check?: string[];
    ready?: string[] | null;
    order: string[];
    got: number[];
    ends?: boolean;
    full_round_ms?: number;
  }[];
}

for (const { title, queues, ranked, rounds } of vectors<Case>("queue_order")) {
  test(title, () => {
    const turns = new QueueOrder(queues, queues.slice(0, ranked), 0);
    for (const { ms, wait, check, ready, order, got, ends, full_round_ms } of rounds) {
      const now = ms / 1000;
      if (wait) turns.noteWait(wait, now);
      assert.deepEqual(turns.toCheck(now), check ?? [], `at ${ms} ms`);
      if (check) turns.noteCheck(check, ready ?? undefined, now);
      assert.deepEqual(turns.beginRound(), order, `at ${ms} ms`);
      let free = 16;
      for (const [index, jobs] of got.entries()) {
        turns.record(order[index] ?? "", free, jobs, now);
        free -= jobs;
      }
      if (ends !== undefined) assert.equal(turns.confirmEnd(now), ends, `at ${ms} ms`);
      if (full_round_ms) assert.equal(Math.round(turns.fullRoundAt * 1000), full_round_ms, `at ${ms} ms`);
    }
  });
}

test("the answer of a wait keeps odd names", async () => {
  for (const names of [[], ["a"], ["a b", 'c"d', "e\\", "{f,g}", "NULL", "ü€", "h.i"]]) {
    const [text] = await column("SELECT $1::text[]::text", names);
    assert.deepEqual(readyQueues([[String(text)]]), names);
  }
});

/** A worker on a clock of its own, on which each statement takes the same time. */
class Rounds {
  readonly turns: QueueOrder;
  now = 0;
  checks = 0;
  emptyPops = 0;

  constructor(
    queues: string[],
    public statementTime: number,
  ) {
    this.turns = new QueueOrder(queues, [], 0);
  }

  takeFrom(busy: string[], free = 16): string | undefined {
    const asked = this.turns.toCheck(this.now);
    if (asked.length > 0) {
      this.checks++;
      this.now += this.statementTime;
      const ready = asked.filter((queue) => busy.includes(queue));
      this.turns.noteCheck(asked, ready, this.now);
    }
    return this.turns.beginRound().find((queue) => {
      this.now += this.statementTime;
      this.turns.record(queue, free, busy.includes(queue) ? free : 0, this.now);
      if (!busy.includes(queue)) this.emptyPops++;
      return busy.includes(queue);
    });
  }
}

for (const [quiet, popMs] of [[1, 1], [9, 1], [9, 9], [99, 9]] as const) {
  test(`${quiet} empty queues cost one pop of ${popMs} ms a turn, and save up no turns`, () => {
    const queues = Array.from({ length: 1 + quiet }, (_, n) => String(n));
    const rounds = new Rounds(queues, popMs / 1000);
    for (let n = 0; n < 1000; n++) rounds.takeFrom(["0"]);
    const fullRounds = 1 + Math.floor(rounds.now / Math.max(1, 0.2 * queues.length));
    assert.ok(rounds.emptyPops >= quiet && rounds.emptyPops <= quiet * fullRounds, `${rounds.emptyPops} pops`);
    assert.ok(rounds.checks <= rounds.now / 0.02, `${rounds.checks} checks`);
    // This is as long as a slow job.
    rounds.now += 1;
    assert.deepEqual(queues.map(() => rounds.takeFrom(queues)), [...queues.slice(1), "0"]);
  });
}

test("empty queues of a distant database take at most a fifth more time", () => {
  const [popTime, jobTime] = [0.02, 0.2];
  const rounds = new Rounds([..."0123456789"], popTime);
  for (let n = 0; n < 1000; n++) {
    rounds.takeFrom(["0"]);
    rounds.now += jobTime;
  }
  assert.ok(rounds.now <= 1.2 * 1000 * (popTime + jobTime), `${rounds.now} s`);
});

test("slow first pops delay no queue", () => {
  const rounds = new Rounds(["quiet", "busy"], 1);
  rounds.takeFrom(["busy"]);
  rounds.statementTime = 0.001;
  rounds.takeFrom(["busy"]);
  rounds.now += 0.02;
  assert.equal(rounds.takeFrom(["quiet", "busy"]), "quiet");
});

for (const burst of [[16, 0], [15]]) {
  test(`a queue does not pay for its ${burst[0]} jobs from before an idle time`, () => {
    const queues = ["a", "b", "mail"];
    const rounds = new Rounds(queues, 0.001);
    for (const got of burst) rounds.turns.record("mail", 16, got, 0);
    for (const queue of "ab") rounds.turns.record(queue, 16, 0, 0);
    rounds.now += 3600;
    assert.deepEqual(queues.map(() => rounds.takeFrom(queues, 1)).sort(), queues);
  });
}
