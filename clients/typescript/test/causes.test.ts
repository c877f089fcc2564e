// The stored error has its innermost cause: see crates/queen-jobs/vectors/README.md. This needs no database.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { DrizzleQueryError } from "drizzle-orm/errors";
import { Deferred, Fatal, JobError } from "../dist/errors.js";
import { Retry } from "../dist/retry.js";
import { endOf } from "../dist/worker/attempt-end.js";
import type { Message } from "../dist/worker/message.js";
import { acknowledgment, afterError, type Settlement } from "../dist/worker/settlement.js";

const FILE = new URL("../../../crates/queen-jobs/vectors/causes.json", import.meta.url);

type Link = string | null | Link[][];

function link(text: Link): Error {
  if (Array.isArray(text)) return new AggregateError(text.map((chain) => linked(chain.map(link))));
  const error = Object.assign(new Error(text ?? ""), { name: "Cause" });
  return text === null ? Object.defineProperty(error, "message", { get: assert.fail }) : error;
}

function linked(errors: Error[]): Error {
  return errors.reduceRight((cause, error) => Object.assign(error, { cause }));
}

const settle = (thrown: unknown, attempts = 2) => afterError(thrown, 1, new Retry({ attempts }));
const sent = (settlement: Settlement) =>
  acknowledgment(settlement, { message: {} as Message, envelope: undefined }) as { error: string; reason?: string };
const stored = (thrown: unknown) => sent(settle(thrown)).error;
const wrapped = (cause: unknown) => stored(new JobError("no rate", { cause }));

for (const vector of JSON.parse(readFileSync(FILE, "utf8"))) {
  test(vector.title, () => {
    const [text, ...causes] = [...vector.chain, ...Array.from({ length: vector.numbered }, (_, n) => `number ${n + 1}`)];
    for (const [type, attempts, start] of [
      [JobError, 2, ""],
      [JobError, 1, "max attempts (1) exhausted after attempt 1: "],
      [Fatal, 2, "fatal error: "],
    ] as const) {
      const errors = [new type(text), ...causes.map(link)];
      const settlement = settle(linked([...errors, ...errors.filter((_, n) => n === vector.back_to)]), attempts);
      assert.equal(sent(settlement).error, start + vector.stored);
      assert.deepEqual([settlement.error, sent(settlement).reason ?? text], [start + text, start + text]);
    }
  });
}

test("a cause that is no error stays out, as in the traceback", () => {
  for (const cause of ["sesame", 4111, null, { name: "sesame", message: "sesame" }, Object.create(null)]) {
    assert.equal(wrapped(cause), "no rate");
  }
  assert.equal(wrapped(new Error("refused", { cause: "sesame" })), "no rate\ncaused by: Error: refused");
});

test("a message that has grown after its stack is taken from the stack", () => {
  const cause = new Error("duplicate entry");
  assert.ok(cause.stack);
  cause.message = `insert into users values ('sesame') - ${cause.message}`;
  assert.equal(wrapped(cause), "no rate\ncaused by: Error: duplicate entry");
});

test("a getter of the cause may fail, or invent causes without end", () => {
  assert.equal(stored(Object.defineProperty(new Error("no rate"), "cause", { get: assert.fail })), "Error: no rate");
  const endless = (): Error => Object.defineProperty(new Error("again"), "cause", { get: endless });
  assert.equal(wrapped(endless()), "no rate\ncaused by: Error: again");
});

test("the values that ORMs quote stay out of a cause", () => {
  const prisma = new Error('Invalid `prisma.a.create()` invocation:\n\n{\n  tag: "sesame"\n}\n\nArgument `n` is missing.');
  assert.match(wrapped(prisma), /\{\n\[REDACTED\]\n\nArgument `n` is missing\.$/);
  assert.match(wrapped(new DrizzleQueryError("select $1", ["sesame"])), /select \$1\nparams: \[REDACTED\]$/);
});

test("the cause of Drizzle's error comes before the parameters, which the broker masks to the end", () => {
  const failed = (cause: Error) => new DrizzleQueryError("select $1", ["sesame"], cause);
  const statement = "Failed query: select $1\nparams: [REDACTED]";
  assert.equal(stored(failed(new Error("division by zero"))), `Error: division by zero\n${statement}`);
  assert.equal(settle(failed(new Error("division by zero"))).error, `Error: division by zero\n${statement}`);
  const refused = failed(new AggregateError([new Error("connect ECONNREFUSED")]));
  assert.equal(stored(refused), `Error: connect ECONNREFUSED\n${statement}`);
  assert.equal(wrapped(refused), "no rate\ncaused by: Error: connect ECONNREFUSED");
});

test("a cause that Drizzle's statement has only within a word is stored", () => {
  const error = new DrizzleQueryError("select 1 from account", [], new Error("count"));
  assert.match(stored(error), /^Error: count\nFailed query/);
});

test("an error from a worker thread keeps its cause, whether it is thrown or posted", async () => {
  const failing = `const fail = (depth) => { if (depth) fail(depth - 1); throw new RangeError("refused"); };
    let error; try { fail(12); } catch (cause) { error = new Error("no connection", { cause }); }`;
  const ends = { error: "throw error", message: "require('node:worker_threads').parentPort.postMessage(error)" };
  for (const [event, end] of Object.entries(ends)) {
    const [error] = await once(new Worker(`${failing}; ${end}`, { eval: true }), event);
    assert.equal(wrapped(error), "no rate\ncaused by: RangeError: refused", event);
  }
});

test("an AggregateError that is thrown itself does not repeat its errors", () => {
  assert.equal(stored(new AggregateError([new Error("one"), new Error("two")])), "Error: one; Error: two");
});

test("a deferral has no cause, and a long text leaves room for one", () => {
  assert.equal(stored(linked([new Deferred("busy", { delay: "1s" }), new Error("refused")])), "busy");
  assert.match(stored(linked([new Error("x".repeat(1_000_000)), new Error("refused")])), /x\ncaused by: Error: refused$/);
});

test("a failed batch has the cause", () => {
  const own = settle(new JobError("no rate", { cause: new Error("refused") }));
  const { ack } = endOf("running", own, { isBatch: true } as Parameters<typeof endOf>[2]);
  assert.deepEqual([ack.splitsBatch, sent(ack).error], [true, "no rate\ncaused by: Error: refused"]);
});
