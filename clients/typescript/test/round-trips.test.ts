// For random schemas and payloads, a function gets what was meant, or `enqueue` throws.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { inspect, isDeepStrictEqual } from "node:util";
import { type AnyJob, job } from "queen-jobs";
import { capture } from "queen-jobs/testing";
import { RandomPayloads, type Sample } from "./random-payloads.js";
import { newQueue, pool, settled, withWorker } from "./support.js";

const SEED = Number(process.env.QUEEN_TEST_SEED ?? 1);
const SAMPLES_PER_TYPE = 10;

/** `run` calls `enqueue`, and then runs the jobs. */
async function checkRoundTrips(
  t: TestContext,
  types: number,
  run: (enqueue: () => Promise<void>, jobs: AnyJob[]) => Promise<unknown>,
): Promise<void> {
  const [random, queue] = [new RandomPayloads(SEED + types), newQueue()];
  const [stored, arrived] = [new Map<string, Sample>(), new Map<string, unknown>()];
  const cases = Array.from({ length: types }, (_, n) => {
    const shape = n % 4 === 0 ? undefined : random.shape(1 + random.below(3));
    const options = { queue, name: `${n}`, ...(shape && { schema: shape.schema }) };
    const task = job<unknown>(options, (given, { id }) => arrived.set(id, given));
    return { task, samples: Array.from({ length: SAMPLES_PER_TYPE }, () => shape?.sample() ?? random.untyped(3)) };
  });
  const faults: string[] = [];
  const enqueue = async () => {
    for (const { task, samples } of cases) {
      for (const sample of samples) {
        try {
          stored.set(await task.enqueue(pool, sample.given), sample);
        } catch (error) {
          const namesField = error instanceof TypeError && /`payload|unknown field `/.test(error.message);
          if (!sample.isMisfit || !namesField)
            faults.push(`${inspect(sample.given, { depth: 9 })} is refused: ${error}`);
        }
      }
    }
  };
  await run(
    enqueue,
    cases.map(({ task }) => task),
  );
  for (const [id, { meant }] of stored) {
    if (arrived.has(id) && isDeepStrictEqual(arrived.get(id), meant)) continue;
    faults.push(`${inspect(meant, { depth: 9 })} arrives as ${inspect(arrived.get(id), { depth: 9 })}`);
  }
  const total = types * SAMPLES_PER_TYPE;
  t.diagnostic(`seed ${SEED}: ${stored.size} of ${total} payloads are stored, with ${faults.length} faults`);
  assert.deepEqual(faults.slice(0, 3), [], `seed ${SEED}: ${faults.slice(0, 3).join("\n")}`);
  assert.ok(stored.size > total / 2 && stored.size < total);
}

test("under capture, a payload arrives as it was meant, and only a misfit is refused", (t) =>
  checkRoundTrips(t, 500, async (enqueue) => (await capture(enqueue)).run()));

test("through the database, a payload arrives as it was meant, and only a misfit is refused", (t) =>
  checkRoundTrips(t, 60, async (enqueue, jobs) => {
    await enqueue();
    await withWorker({ jobs, unknownJobsWait: "0s" }, () => settled(jobs[0]?.queue ?? ""));
  }));
