// A function never runs without a field that its schema drops, and schemas that only reshape a payload keep working.

import assert from "node:assert/strict";
import { test } from "node:test";
import { job, PayloadError, publish, type Schema, Subscriber, Worker } from "queen-jobs";
import { capture, deliver, runJob } from "queen-jobs/testing";
import { z } from "zod";
import { column, newQueue, pool, settled, subscribeUntil, url, vectors, withWorker } from "./support.js";

const unreached = () => assert.fail("the database was asked");
const order = z.object({ order: z.int() });

/** A schema of another library, which changes its input. */
function inPlace(change: (value: Record<string, unknown>) => void): Schema {
  const validate = (value: unknown) => {
    change(value as Record<string, unknown>);
    return { value };
  };
  return { "~standard": { version: 1, validate } };
}

/** Stores each payload without a check, and returns what its function gets, or the error of its dead letter. */
async function deliverEach(cases: readonly (readonly [Schema, unknown, ...unknown[]])[]): Promise<unknown[]> {
  const [queue, ends] = [newQueue(), [] as unknown[]];
  const jobs = cases.map(([schema], n) => job({ queue, name: `${n}`, schema }, (given) => (ends[n] = given)));
  for (const [n, [, payload]] of cases.entries()) await job<unknown>({ queue, name: `${n}` }).enqueue(pool, payload);
  await withWorker({ jobs, unknownJobsWait: "0s" }, () => settled(queue));
  const { rows } = await pool.query("SELECT payload ->> 'job_type' AS n, error FROM queen.dlq($1)", [queue]);
  for (const { n, error } of rows) ends[n] = /unknown field `.*?`/.exec(error)?.[0] ?? error;
  return ends;
}

test("a job with an unknown argument does not run, but such an event is handled", async () => {
  const schema = order.extend({ note: z.string().optional(), address: z.object({ city: z.string() }).optional() });
  const rows = vectors<{ payload: object; unknown: string | null }>("arguments");
  assert.deepEqual(
    await deliverEach(rows.map(({ payload }) => [schema, payload])),
    rows.map(({ payload, unknown }) => (unknown ? `unknown field \`${unknown}\`` : schema.parse(payload))),
  );
  const [queue, seen] = [newQueue(), [] as unknown[]];
  const subscriber = new Subscriber({ queue, group: "g" }).on({ type: "*", schema }, (event) => seen.push(event));
  for (const { payload } of rows) await Promise.all([publish(pool, queue, payload), deliver(subscriber, payload)]);
  await subscribeUntil(subscriber, () => seen.length === 2 * rows.length);
});

class Refund {
  constructor(readonly order: number) {}
}

class Sealed {
  readonly #given: object;
  constructor(given: object) {
    this.#given = given;
  }
  get given(): object {
    return this.#given;
  }
}

const pair = z.object({ amount: z.int(), unit: z.enum(["cents", "euros"]) });
const renamed = (field: z.ZodType) => z.object({ old: field }).transform(({ old }) => ({ next: old }));
const kinds = z.union([
  order.extend({ kind: z.literal("part"), cents: z.int() }),
  order.extend({ kind: z.literal("all") }),
]);

const HEALTHY: [Schema, unknown, unknown][] = [
  [renamed(z.int()), { old: 1 }, { next: 1 }],
  [renamed(z.boolean().default(false)), { old: false }, { next: false }],
  [renamed(z.enum(["a", "b"]).catch("a")), { old: "a" }, { next: "a" }],
  [renamed(z.unknown()), { old: { a: 1 } }, { next: { a: 1 } }],
  [renamed(z.int().refine(async () => true)), { old: 1 }, { next: 1 }],
  [z.object({ euros: z.int().transform((n) => n * 100) }), { euros: 5 }, { euros: 500 }],
  [
    pair.transform(({ amount, unit }) => ({ amount: unit === "euros" ? 100 * amount : amount })),
    { amount: 5, unit: "cents" },
    { amount: 5 },
  ],
  [
    order.extend({ twice: z.coerce.boolean() }).transform(({ order, twice }) => ({ order: twice ? 2 * order : order })),
    { order: 1, twice: true },
    { order: 2 },
  ],
  [
    order.extend({ by: z.any() }).transform(({ order, by }) => ({ order: order * by })),
    { order: 2, by: 1 },
    { order: 2 },
  ],
  [
    order.extend({ retired: z.string() }).transform(({ order }) => ({ order })),
    { order: 1, retired: "a" },
    { order: 1 },
  ],
  [
    z.preprocess(({ mode }: { mode: string }) => ({ fast: mode === "fast" }), z.object({ fast: z.boolean() })),
    { mode: "slow" },
    { fast: false },
  ],
  [z.preprocess((given) => structuredClone(given), renamed(z.int())), { old: 1 }, { next: 1 }],
  [order.transform(({ order }) => `order ${order}`), { order: 7 }, "order 7"],
  [order.transform(({ order }) => new Refund(order)), { order: 7 }, new Refund(7)],
  [z.unknown().transform((all) => ({ all })), { order: 7 }, { all: { order: 7 } }],
  [z.custom<object>().transform((all) => new Sealed(all)), { order: 7 }, new Sealed({})],
  [renamed(z.custom<object>().transform((all) => new Sealed(all))), { old: { a: 1 } }, { next: new Sealed({}) }],
  [
    z.object({ list: z.array(z.unknown()).transform((list) => list.reverse()) }),
    { list: [{ a: 1 }, { b: 2 }] },
    { list: [{ b: 2 }, { a: 1 }] },
  ],
  [z.record(z.string(), z.int()).transform((all) => new Map(Object.entries(all))), { a: 1 }, new Map([["a", 1]])],
  [order.loose(), { order: 7, cents: 5 }, { order: 7, cents: 5 }],
  [order.extend({ old: z.unknown() }).transform(({ order }) => ({ order })), { order: 7, old: "x" }, { order: 7 }],
  [kinds, { kind: "part", order: 7, cents: 5 }, { kind: "part", order: 7, cents: 5 }],
  [
    inPlace((all) => Object.assign(all, { cents: Number(all.euros) * 100 }) && delete all.euros),
    { euros: 5 },
    { cents: 500 },
  ],
];

test("a schema may rename, fold or replace fields, and transforms each value once", async () => {
  const expected = HEALTHY.map(([, , output]) => output);
  assert.deepEqual(await deliverEach(HEALTHY), expected);
  const seen: unknown[] = [];
  for (const [schema, payload] of HEALTHY) {
    const task = job({ queue: "q", name: "task", schema }, (given) => seen.push(given));
    await (await capture(() => task.enqueue(unreached, payload))).run();
  }
  assert.deepEqual(seen, expected);
});

const DROPPING: [Schema, object][] = [
  [z.object({}), {}],
  [order.extend({ note: z.string().default("none") }), { order: 7 }],
  [order.refine(async () => true), { order: 7 }],
  [order.readonly(), { order: 7 }],
  [renamed(z.int()), { old: 1 }],
  [order.transform(({ order }) => `order ${order}`), { order: 7 }],
  [order.transform(({ order }) => new Refund(order)), { order: 7 }],
  [order.transform((all) => ({ ...all, cents: 100 })), { order: 7 }],
  [z.union([order, order.extend({ cents: z.int() })]), { order: 7 }],
  [kinds, { kind: "all", order: 7 }],
  [z.preprocess((all: object) => ({ ...all }), order), { order: 7 }],
  [inPlace((all) => delete all.cents), { order: 7 }],
];

test("no kind of schema drops an argument, in enqueue or in a worker", async () => {
  const cases = DROPPING.map(([schema, payload]) => [schema, { ...payload, cents: 500 }] as const);
  assert.deepEqual(await deliverEach(cases), Array(cases.length).fill("unknown field `cents`"));
  for (const [schema, payload] of cases) {
    await assert.rejects(
      job({ queue: "q", name: "task", schema }).enqueue(unreached, payload),
      /unknown field `cents`/,
    );
  }
});

test("each way to store a job refuses a dropped field at any depth, without quoting its value", async () => {
  const task = job({ queue: newQueue(), name: "task", schema: z.object({ refunds: z.array(order) }) }, () => {});
  const refunds = [{ order: 1 }, { order: 2, reason: "sesame" }];
  const calls = [
    () => task.enqueue(unreached, { refunds }),
    () => task.enqueueMany(unreached, [{ refunds: [] }, { refunds }]),
    () => task.openFlow(unreached, { refunds }),
    () => new Worker({ cron: [task.cron("@daily", { refunds })] }).declare(url),
    () => capture(() => task.enqueue(unreached, { refunds })),
    () => runJob(task, { refunds }),
  ];
  for (const call of calls) {
    await assert.rejects(
      call,
      (error) => error instanceof PayloadError && /^unknown field `refunds.1.reason`(?!.*sesame)/.test(error.message),
    );
  }
  const absent = { refunds: [], a: null, b: undefined };
  await task.enqueue(pool, absent);
  assert.deepEqual(await column("SELECT count(*)::int FROM queen.messages($1)", task.queue), [1]);
});

test("an enqueue whose schema renames a field starts its statement before it returns", async () => {
  for (const [schema, payload] of HEALTHY.filter(
    ([schema, payload]) => !(schema["~standard"].validate(structuredClone(payload)) instanceof Promise),
  )) {
    let hasStarted = false;
    const enqueued = job({ queue: "q", name: "task", schema }).enqueue(async () => {
      hasStarted = true;
      return [{ result: "id" }];
    }, payload);
    assert.ok(hasStarted);
    await enqueued;
  }
});
