// The vectors that all libraries share. crates/queen-jobs/vectors/README.md explains them.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { describe, test } from "node:test";
import { type Context, Deferred, Fatal, JobError, job, type Priority } from "queen-jobs";
import { z } from "zod";
import { sha256 } from "../dist/common/sha256.js";
import { timerKey } from "../dist/producer/unique.js";
import { type Call, Outages } from "../dist/events/outages.js";
import { readJob } from "../dist/worker/message.js";
import { BRIEF_WAIT, column, newQueue, pool, settled, vectors, withWorker } from "./support.js";

interface EnvelopeVector {
  body: string;
  message: { id: string; stored_at_ms: number; failures: number; deferrals: number };
  job: object | null;
}

for (const { title, body, message, job: expected } of vectors<EnvelopeVector>("envelopes")) {
  test(title, () => {
    const read = readJob({ ...message, body, headers: null, storedAtMs: message.stored_at_ms });
    const found = read && {
      ...{
        job_id: read.id,
        job_type: read.name,
        attempt: read.attempt,
        deferrals: read.deferrals,
        payload: read.payload,
      },
      ...{ enqueued_at_ms: read.enqueuedAtMs, correlation_id: read.correlationId ?? null },
    };
    assert.deepEqual(found ?? null, expected);
  });
}

async function timers(queue: string): Promise<unknown[]> {
  return (await pool.query("SELECT partition, timer_key FROM queen.timers WHERE queue = $1", [queue])).rows;
}

for (const vector of vectors<{ partition: string | null; unique: string; timer_key: string }>("timer_keys")) {
  test(`timer key: ${vector.title}`, () => {
    assert.equal(timerKey(vector.partition ?? "Default", vector.unique), vector.timer_key);
  });
}

test("the hash of long keys is SHA-256 at every length around a block's end", () => {
  for (let length = 0; length <= 200; length++) {
    const bytes = Uint8Array.from({ length }, (_, index) => index * 37);
    assert.equal(sha256(bytes), createHash("sha256").update(bytes).digest("hex"));
  }
});

for (const { job: name, text, key } of vectors<{ job: string; text: string; key: string }>("unique_keys")) {
  test(`unique key: ${key}`, async () => {
    const task = job({ queue: newQueue(), name });
    await task.enqueue(pool, undefined, { uniquePerJob: text });
    await task.enqueue(pool, undefined, { uniquePerJob: text, delay: "1h" });
    assert.deepEqual(await column("SELECT transaction_id FROM queen.pop($1)", task.queue), [key]);
    assert.deepEqual(await timers(task.queue), [{ partition: "Default", timer_key: key }]);
  });
}

interface PauseVector {
  first_pause: number;
  max_pause: number | null;
  pause: { typescript: number };
}

for (const { first_pause: first, max_pause: most, pause } of vectors<PauseVector>("first_pauses")) {
  test(`first pause: ${first} s, at most ${most}`, () => {
    const retry = {
      firstPause: `${first}s`,
      maxPause: most === null ? undefined : (`${most}s` as const),
      jitter: 0,
    } as const;
    assert.equal(job({ queue: "q", name: "task", retry }).retry.pause(1), pause.typescript);
  });
}

interface PriorityVector {
  default: Priority;
  priority: Priority | null;
  key: string | null;
  stored: { partition: string; timer_key: string } | null;
}

for (const vector of vectors<PriorityVector>("priorities")) {
  test(`priority: ${vector.title}`, async () => {
    const task = job({ queue: newQueue(), name: "task", priority: vector.default });
    const chosen = { priority: vector.priority ?? undefined, key: vector.key ?? undefined };
    const enqueued = task.enqueue(pool, undefined, { delay: "1h", uniquePerJob: "sync", ...chosen });
    await (vector.stored ? enqueued : assert.rejects(enqueued, TypeError));
    const expected = (vector.stored ? [vector.stored] : []).map(({ partition, timer_key }) => {
      assert.equal(timerKey(partition, "sync"), timer_key);
      return { partition, timer_key: timerKey(partition, 'job:["task","sync"]') };
    });
    assert.deepEqual(await timers(task.queue), expected);
  });
}

type Outcome = "ok" | "hang" | { fail?: string; fatal?: string; panic?: string; wait?: number };

interface PolicyVector {
  body: string;
  outcomes: Outcome[];
  attempts: number[];
  deferrals?: number[];
  pauses?: number[];
  dead_letter: { reason: string; class: string; code: string; "x-attempts": string } | null;
}

/** A second of a pause takes this long in the test. */
const MS_OF_A_SECOND = 10;

async function act(outcome: Outcome | undefined, { signal }: Context): Promise<unknown> {
  if (outcome === "ok" || outcome === undefined) return;
  if (outcome === "hang") return once(signal, "abort");
  const delay = outcome.wait === undefined ? undefined : (`${outcome.wait * MS_OF_A_SECOND}ms` as const);
  if (outcome.fatal !== undefined) throw new Fatal(outcome.fatal);
  if (outcome.panic !== undefined) throw new RangeError(outcome.panic);
  if (outcome.fail !== undefined) throw new JobError(outcome.fail, { delay });
  throw new Deferred("not yet", { delay: delay ?? "0s" });
}

async function checkPolicy(vector: PolicyVector): Promise<void> {
  const queue = newQueue();
  const runs: { attempt: number; deferrals: number; at: number }[] = [];
  const jobs = Object.entries({ three_attempts: 3, five_attempts: 5 }).map(([name, attempts]) => {
    const retry = { attempts, firstPause: "1ms" } as const;
    return job({ queue, name, retry, timeout: "1s", schema: z.object({ n: z.number() }) }, (_, context) => {
      runs.push({ attempt: context.attempt, deferrals: context.deferrals, at: performance.now() });
      return act(vector.outcomes[runs.length - 1], context);
    });
  });
  await pool.query(`SELECT queen.configure($1, '{"deadLetterTo": ".dead"}'), queen.push($1, $2)`, [queue, vector.body]);
  await withWorker({ jobs, unknownJobsWait: BRIEF_WAIT }, () => settled(queue));

  assert.deepEqual(
    runs.map((run) => run.attempt),
    vector.attempts,
  );
  if (vector.deferrals)
    assert.deepEqual(
      runs.map((run) => run.deferrals),
      vector.deferrals,
    );
  for (const [index, pause] of (vector.pauses ?? []).entries()) {
    // The database's clock may be slewed.
    assert.ok((runs[index + 1]?.at ?? 0) - (runs[index]?.at ?? 0) >= pause * MS_OF_A_SECOND * 0.95);
  }
  const causes = await column("SELECT ARRAY[failure_class, error_code] FROM queen.dlq($1)", queue);
  const dead = vector.dead_letter;
  assert.deepEqual(causes, dead ? [[dead.class, dead.code]] : []);
  if (!dead) return;
  const [copy] = (await pool.query("SELECT payload, headers FROM queen.pop($1)", [`${queue}.dead`])).rows;
  assert.deepEqual(copy.payload, JSON.parse(vector.body));
  assert.equal(String(copy.headers["x-attempts"]), dead["x-attempts"]);
  const reason = dead.reason.replace("panic", "RangeError");
  assert.equal(copy.headers["x-death-reason"].slice(0, reason.length), reason);
}

describe("policy", { concurrency: 3 }, () => {
  for (const vector of vectors<PolicyVector>("policy")) test(vector.title, () => checkPolicy(vector));
});

interface OutageVector {
  calls: { of: string; outcome: Call["outcome"]; after?: number; times?: number; attempt?: number; pause?: number }[];
}

for (const { title, calls } of vectors<OutageVector>("outages")) {
  test(`failed batches: ${title}`, () => {
    let now = 0;
    const outages = new Outages(() => now);
    for (const { of, outcome, after = 0, times = 1, attempt = 1, pause } of calls) {
      now += after;
      const call = { outcome, attempt, isBatch: of === "batch" };
      for (let n = 0; n < times; n++) assert.equal(outages.note("handler", call), pause);
    }
  });
}
