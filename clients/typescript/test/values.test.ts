// Numbers, keys and scheduled times, by the vectors that all libraries share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { flowMembers, job, type Key, publish, type RunningAttempt, Subscriber } from "queen-jobs";
import { capture, deliver, runJob } from "queen-jobs/testing";
import { Warnings } from "../dist/common/log.js";
import { JsonReader, partsOf } from "../dist/values/decode.js";
import { mayLogKey } from "../dist/values/keys.js";
import { scheduledTimeOf } from "../dist/worker/message.js";
import { column, newQueue, pool, settled, subscribeUntil, vectors, withWorker } from "./support.js";

type Value = { title: string; payload: string; path: string[]; digits: string; safe?: boolean };
const values = vectors("values") as unknown as Record<"integers" | "decimals" | "unchanged", Value[]>;

for (const { title, payload, path, digits, safe = true } of values.integers.concat(values.decimals, values.unchanged)) {
  test(`value: ${title}`, () => {
    const lines: string[] = [];
    const reader = new JsonReader(new Warnings({ ...console, warn: (line) => lines.push(line) }));
    const expected = JSON.parse(safe ? payload : payload.replace(digits, '"$&"'));
    for (let n = 0; n < 2; n++) assert.deepEqual(reader.parse(payload, "payload"), expected);
    const places = lines.map((line) => line.split("`")[1]);
    assert.deepEqual(places, safe ? [] : [`payload.${path.join(".")}`]);
    assert.equal(partsOf(`{"a": {}, "payload": ${payload}, "b": [{"payload": 1}]}`).get("payload"), payload);
  });
}

test("a large double stays a number through jsonb, unlike an id or a time that ends in zeros", async () => {
  const doubles = [1e18, -2.5e16, 1e21, 6.02e23, 2 ** 80, -Number.MAX_VALUE];
  const integers = ["1234567890123456800", "1767225600000000000", `${2n ** 127n}`, "9".repeat(30), `${10n ** 400n}`];
  const [stored] = await column("SELECT $1::jsonb::text", `[${doubles},${integers}]`);
  assert.deepEqual(new JsonReader().parse(String(stored)), [...doubles, ...integers]);
});

const DIGITS = "9007199254740993";
const BIG = `{"id": ${DIGITS}}`;

test("a large integer is a string with all its digits wherever it is read", async () => {
  const push = (queue: string, body: string) => pool.query("SELECT queen.push($1, $2, headers => $3)", [queue, body, BIG]);
  const seen: unknown[] = [];
  const task = job({ queue: newQueue(), name: "task" }, (payload: object, { headers, payloadText }: RunningAttempt) => {
    assert.equal(payloadText.replace(" ", ""), BIG.replace(" ", ""));
    seen.push(payload, headers);
  });
  await push(task.queue, `{"job_type": "task", "payload": ${BIG}}`);
  assert.match(await withWorker({ jobs: [task] }, () => settled(task.queue)), /`payload.id` is too large/);

  const queue = newQueue();
  await push(queue, BIG);
  const subscriber = new Subscriber({ queue, group: "search" });
  subscriber.onBatch({ type: "*", size: 2 }, ([event], { batch }) => seen.push(event, batch[0]?.headers));
  await subscribeUntil(subscriber, () => seen.length > 2);

  const flow = await task.openFlow(pool, {}, { keepMembers: true });
  const member = await task.enqueue(pool, {}, { flow });
  const [taken] = (await pool.query("SELECT * FROM queen.pop($1)", [task.queue])).rows;
  const { lease_id: leaseId, transaction_id: transactionId, partition_id: partitionId } = taken;
  await pool.query("SELECT queen.set_progress($1, $2, $3)", [leaseId, transactionId, BIG]);
  seen.push((await task.result(pool, member)).progress);
  const acks = JSON.stringify([{ leaseId, transactionId, partitionId, jobResult: null }]).replace("null", BIG);
  await pool.query("SELECT queen.ack_batch($1)", [acks]);
  seen.push((await task.result(pool, member)).value, (await flowMembers(pool, flow))[0]?.value);
  assert.deepEqual(seen, Array(7).fill({ id: DIGITS }));
});

test("a large integer is a string in tests without a worker, too", async () => {
  const [given, read] = [{ id: 2 ** 53 + 2 }, { id: "9007199254740994" }];
  const seen: unknown[] = [];
  const task = job({ queue: "q", name: "task", keepResult: true }, (payload: object, { headers, progress }) => {
    seen.push(payload, headers);
    progress(given);
    return given;
  });
  await assert.rejects(runJob(task, given), /`payload.id`: it is a number beyond/);
  await runJob(task, read, { headers: given });

  let id = "";
  const jobs = await capture(async () => (id = await task.enqueue(pool, read, { headers: given })));
  await jobs.run();
  seen.push(jobs.result(task, id).value, jobs.result(task, id).progress);

  const subscriber = new Subscriber({ queue: "q", group: "search" });
  subscriber.onBatch({ type: "*", size: 2 }, ([event], { batch }) => seen.push(event, batch[0]?.headers));
  await deliver(subscriber, given, { headers: given });
  assert.deepEqual(seen, Array(8).fill(read));
});

for (const { title, key, shown } of vectors<{ key: string; shown: boolean }>("logged_keys")) {
  test(`logged key: ${title}`, () => assert.equal(mayLogKey(key), shown));
}

const keysOf = (queue: string) =>
  column("SELECT partition FROM queen.pop($1, batch => 9, max_partitions => 0) ORDER BY payload", queue);

const KINDS: Record<string, (given: string) => Key> = {
  text: String,
  enum: String,
  integer: (given) => (Number.isSafeInteger(Number(given)) ? Number(given) : BigInt(given)),
  float: Number,
  boolean: JSON.parse,
};

for (const vector of vectors<{ kind: string; given: string; stored: string | null; typescript?: string }>("keys")) {
  const key = KINDS[vector.kind]?.(vector.given);
  if (key === undefined) continue;
  test(`key: ${vector.title}`, async () => {
    const stored = vector.stored ?? vector.typescript;
    const task = job<object>({ queue: newQueue(), name: "task" });
    const calls = [
      () => publish(pool, task.queue, {}, { key }),
      () => task.enqueue(pool, {}, { key }),
      () => task.enqueueMany(pool, [{}], { key: () => key }),
      () => task.openFlow(pool, {}, { key }),
      async () => assert.equal(task.cron("@daily", {}, { key }).partition, stored),
    ];
    for (const call of calls) await (stored ? call() : assert.rejects(call, TypeError));
    assert.deepEqual(await keysOf(task.queue), stored ? Array(3).fill(stored) : []);
  });
}

test("enqueueMany gives each job its own key, also in capture", async () => {
  const task = job<number>({ queue: newQueue(), name: "task" });
  const enqueue = () => task.enqueueMany(pool, [1, 2, 3], { key: (n) => n % 2 });
  await assert.rejects(task.enqueueMany(pool, [1], { key: () => undefined as never }), /`key` must be/);
  await assert.rejects(task.enqueueMany(pool, [1], { key: String, priority: "low" }), /cannot have the priority/);
  await enqueue();
  const captured = (await capture(enqueue)).of(task).map(({ options }) => options.key);
  assert.deepEqual([await keysOf(task.queue), captured], Array(2).fill(["1", "0", "1"]));
});

for (const vector of vectors<{ transaction_id: string; scheduled_for: string | null }>("scheduled_for")) {
  test(`scheduled time: ${vector.title}`, () => {
    const expected = vector.scheduled_for ? new Date(vector.scheduled_for) : undefined;
    assert.deepEqual(scheduledTimeOf(vector.transaction_id), expected);
  });
}
