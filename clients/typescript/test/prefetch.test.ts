import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inTurns, Prefetch } from "../dist/worker/prefetch.js";

const file = new URL("../../../crates/queen-jobs/vectors/prefetch.json", import.meta.url);

for (const { title, steps } of JSON.parse(readFileSync(file, "utf8"))) {
  test(title, () => {
    const prefetch = new Prefetch<number>();
    for (const { ms, done, asks = {}, partitions, free_slots: free = 0, order, keeps, pauses, starts = [], gives_back: rest, extra_unsettled: extra } of steps) {
      const now = ms / 1000;
      for (let n = 0; n < (done?.jobs ?? 0); n++) prefetch.noteDone(done.queue, done.started_ms / 1000);
      for (const [queue, count] of Object.entries(asks)) assert.equal(prefetch.count(queue, now), count);
      if (partitions) {
        const jobs: number[] = [...partitions.keys()];
        assert.deepEqual(inTurns(jobs.slice(0, free), jobs.slice(free), (n) => partitions[n]), order);
      }
      if (keeps) prefetch.keep(keeps, now);
      if (pauses) assert.deepEqual(prefetch.take((job) => pauses.includes(job)), pauses);
      for (const job of starts) assert.equal(prefetch.next(now) ?? null, job);
      if (rest) assert.deepEqual(prefetch.takeRest(), rest);
      if (extra !== undefined) assert.equal(prefetch.extraUnsettled, extra);
    }
  });
}
