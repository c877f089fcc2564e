// The library with the real Prisma.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { job, once, publish, type Transactional, type TransactionOf } from "queen-jobs";
import { capture, runJob } from "queen-jobs/testing";
import { PrismaClient, PrismaPg } from "../test/prisma/client.mjs";
import { booked, deadCodes, options } from "./ledger.js";
import { column, pool, settled, url, withWorker } from "./support.js";

const [database] = await column("SELECT current_database()");
await pool.query(`ALTER DATABASE "${database}" SET queen.encryption_keys = 'k:${"1".repeat(64)}'`);

const adapter = new PrismaPg({ connectionString: url, max: 2 });
// `once` must lift these limits.
const prisma = new PrismaClient({ adapter, transactionOptions: { timeout: 1, maxWait: 1 } });
const patient = { timeout: 120_000, maxWait: 120_000 };
after(() => prisma.$disconnect());

type Tx = TransactionOf<typeof prisma>;

async function book(n: number, tx: Tx, { queue }: { queue: string }): Promise<void> {
  await tx.ledger.create({ data: { queue, n } });
  await sleep(10);
}

test("each form of once rolls a failure back, and commits the next attempt", async () => {
  const failFirst = async (n: number, tx: Tx, context: { queue: string; attempt: number }) => {
    await book(n, tx, context);
    if (context.attempt === 1) await tx.$queryRaw`SELECT 1 / 0`.catch(() => {});
  };
  const withQuery = (run: Transactional<Tx>) =>
    prisma.$transaction((tx) => run(tx, (text, values) => tx.$queryRawUnsafe(text, ...values)), patient);
  const extended = prisma.$extends({ result: { ledger: { twice: { needs: { n: true }, compute: ({ n }) => 2 * n } } } });
  const common = options();
  const jobs = [
    once(prisma, failFirst),
    once((run) => prisma.$transaction(run, patient), failFirst),
    once(withQuery, failFirst),
    once(extended, async (n: number, tx, { queue }) => {
      assert.equal((await tx.ledger.create({ data: { queue, n } })).twice satisfies number, 2 * n);
    }),
  ].map((handler, n) => job({ ...common, name: `form ${n}` }, handler));
  for (const [n, task] of jobs.entries()) await task.enqueue(prisma, n);
  const log = await withWorker({ jobs }, () => settled(common.queue));
  assert.deepEqual(await booked(common.queue), [0, 1, 2, 3], log);
  assert.equal(log.match(/has caught the error of a statement/g)?.length, 3);
});

test("firstTime needs a transaction", async () => {
  const seen: unknown[] = [];
  const task = job(options(), async (_, { firstTime }) => {
    seen.push(await firstTime(prisma).catch((error) => error.name), await prisma.$transaction(firstTime, patient));
  });
  await task.enqueue(prisma);
  await withWorker({ jobs: [task] }, () => settled(task.queue));
  assert.deepEqual(seen, ["TypeError", true]);
});

test("producers and the test helpers join a transaction", async () => {
  const task = job(options(), once(prisma, book));
  await publish(prisma, task.queue, { type: "Kept" });
  const undone = prisma.$transaction(async (tx) => {
    await task.enqueue(tx, 1);
    await publish(tx, task.queue, { type: "Undone" });
    await runJob(task, 2, { transaction: tx });
    await (await capture(() => task.enqueue(tx, 3))).runIn(tx);
    assert.equal(await tx.ledger.count({ where: { queue: task.queue } }), 2);
    assert.throws(() => once(tx, book), /needs a pool/);
    throw new Error("roll back");
  }, patient);
  await assert.rejects(undone, /roll back/);
  await runJob(task, 4);
  assert.deepEqual(await booked(task.queue), [4]);
  assert.deepEqual(await column("SELECT count(*) FROM queen.messages($1)", task.queue), ["1"]);
});

test("a write after the handler's own ROLLBACK is not repeated", async () => {
  const handler = once(prisma, (n: number, tx, context) => tx.$executeRaw`ROLLBACK`.then(() => book(n, tx, context)));
  const task = job(options(), handler);
  await task.enqueue(prisma, 1);
  await withWorker({ jobs: [task] }, () => settled(task.queue));
  assert.deepEqual(await deadCodes(task.queue), ["committed_early"]);
});

test("the arguments of an invalid call reach neither the log nor an encrypted queue", async () => {
  // @ts-expect-error: `n` is a number.
  const handler = once(prisma, (name: string, tx) => tx.ledger.create({ data: { queue: name, n: "7" } }));
  const task = job(options(1), handler);
  await prisma.$executeRaw`SELECT queen.configure(${task.queue}, '{"encryptionEnabled": true}')`;
  await task.enqueueMany(prisma, ["Ada\n\nLovelace", "Lovelace".repeat(9000)]);
  const log = await withWorker({ jobs: [task] }, () => settled(task.queue));
  const stored = await column("SELECT r::text FROM queen.dead_letter_record r");
  for (const text of [log, stored.join()]) {
    assert.match(text, /Expected Int/);
    assert.doesNotMatch(text, /Lovelace/);
  }
  assert.equal(log.match(/dead letter.*Expected Int/g)?.length, 2);
});
