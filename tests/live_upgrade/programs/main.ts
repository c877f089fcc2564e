// A subscriber or a worker with the last release's library. `../ledger.py` describes what they do.

import pg from "pg";
import { job, once, Subscriber, Worker } from "queen-jobs";
import { z } from "zod";

const INSERT = "INSERT INTO ledger (consumer, key, n, attempt) VALUES ($1, $2, $3, $4)";
const database = process.env.DATABASE_URL ?? "";
const retry = { attempts: 10, firstPause: "200ms", factor: 1 } as const;
const schema = z.object({ key: z.string(), n: z.number(), fails: z.boolean(), delay: z.number() });
type Entry = z.infer<typeof schema>;

const pool = new pg.Pool({ connectionString: database, max: 5 });
// Without a listener, the restart of PostgreSQL would end the process.
pool.on("error", () => {});

async function book(consumer: string, entry: Entry, tx: pg.PoolClient, attempt: number): Promise<void> {
  await tx.query(INSERT, [consumer, entry.key, entry.n, attempt]);
  if (entry.fails && attempt === 1) throw new Error("the first attempt fails");
}

const entryJob = job(
  { queue: "typescript", name: "entry", schema, retry },
  once(pool, (entry: Entry, tx, { attempt }) => book("typescript worker", entry, tx, attempt)),
);

const subscriber = new Subscriber({ queue: "shop", group: "typescript", concurrency: 4 }).on(
  { type: "entry", schema, retry },
  once(pool, async (entry: Entry, tx, { attempt }) => {
    await entryJob.enqueue(tx, entry, entry.delay ? { delay: `${entry.delay}s` } : {});
    await book("typescript subscriber", entry, tx, attempt);
  }),
);

await (process.argv[2] === "subscriber" ? subscriber : new Worker({ jobs: [entryJob], concurrency: 4 })).run(database);
await pool.end();
