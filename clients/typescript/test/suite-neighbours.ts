// The program for "Bad neighbours" in tests/workers/README.md.

import { spawn } from "node:child_process";
import { existsSync, writeFileSync, writeSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { type Database, job, once, type Transactional, type TransactionSource, Worker } from "queen-jobs";
import { queryOf } from "../dist/drivers/database.js";

/** All these drivers have it. */
const DEFAULT_POOL_SIZE = 10;

const settings = JSON.parse(process.env.WORKER_SETTINGS ?? "");
const { folder } = settings;
const size = settings.pool_size ? { max: settings.pool_size } : {};
const options = { ...settings.pool, ...size };

const pool = new pg.Pool(options);
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));

async function inTransaction(run: Transactional<Database>): Promise<void> {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await run(client);
    await client.query("COMMIT");
  } catch (error) {
    await client.query("ROLLBACK");
    throw error;
  } finally {
    client.release();
  }
}

async function open(): Promise<Database & TransactionSource> {
  switch (settings.driver) {
    case "postgres_js":
      return (await import("postgres")).default({ ...options, prepare: !settings.has_pooler });
    case "drizzle":
      return (await import("drizzle-orm/node-postgres")).drizzle(pool);
    case "kysely": {
      const { Kysely, PostgresDialect } = await import("kysely");
      return new Kysely({ dialect: new PostgresDialect({ pool }) });
    }
    case "knex": {
      const { default: knex } = await import("knex");
      return knex({ client: "pg", connection: settings.pool, pool: { min: 0, ...size }, log: { warn() {} } });
    }
    case "prisma": {
      const load = createRequire(new URL("../test/prisma/", import.meta.url));
      const [{ PrismaClient }, { PrismaPg }] = [load("@prisma/client"), load("@prisma/adapter-pg")];
      // The README's listener. Prisma adds its own too late for a session that ends right after its login.
      const onConnect = (client: pg.Client) => client.on("error", () => {});
      return new PrismaClient({ adapter: new PrismaPg({ ...options, onConnect }) });
    }
    default:
      return pool;
  }
}

async function waitFor(file: string): Promise<void> {
  while (!existsSync(`${folder}/${file}`)) await sleep(100);
}

const database = await open();
const source = settings.driver === "function" ? inTransaction : database;

const handler = once(source as typeof inTransaction, async ({ id, action }: { id: string; action: string }, tx, { attempt }) => {
  const report = (event: string) => writeSync(1, `${JSON.stringify({ event, id, attempt, pid: process.pid })}\n`);
  const insert = async (table: string) => queryOf(tx)(`INSERT INTO ${table} (id) VALUES ($1)`, [id]);
  await insert("ledger");
  report("start");
  for (const word of action.split(" ")) {
    if (word === "pause") await sleep(1000);
    if (word === "lookup") await queryOf(database)("SELECT 1", []);
    if (word === "lock") await insert("locked");
    if (word === "linger") await waitFor("second gate");
    if (word === "role") await queryOf(tx)("SET LOCAL ROLE customer", []);
    if (word === "hang") {
      await waitFor("gate");
      await insert("ledger").finally(() => report("late"));
    }
    if (word === "fork") {
      spawn("sh", ["-c", 'while [ -d "$0" ] && [ ! -e "$0/gate" ]; do sleep 1; done', folder], { stdio: "ignore" }).unref();
      report("forked");
    }
  }
});

writeFileSync(`${folder}/pool_size`, String(settings.pool_size ?? DEFAULT_POOL_SIZE));
await new Worker({
  jobs: [
    job({ queue: "analytics", name: "entry" }, handler),
    job({ queue: "passwords", name: "limited", timeout: "1s", retry: { attempts: 2, firstPause: "10ms" } }, handler),
  ],
  lease: `${Number(settings.lease)}s`,
  grace: `${Number(settings.grace)}s`,
  concurrency: settings.concurrency,
  healthFile: settings.health_file,
}).run(settings.database);
// Each driver has another way to close its pool.
process.exit();
