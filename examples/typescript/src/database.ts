import { type Generated, Kysely, PostgresDialect } from "kysely";
import pg from "pg";

export interface Tables {
  customer: { id: Generated<number>; email: string };
  credit: { email: string; cents: number };
}

export const url = process.env.DATABASE_URL ?? "";
if (!url) throw new Error("set DATABASE_URL");

// Without these listeners, a restart of PostgreSQL would end the process. The second is for clients that are checked out.
const pool = new pg.Pool({
  connectionString: url,
  // More than the worker's concurrency, which is 16.
  max: 20,
  connectionTimeoutMillis: 10_000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 10_000,
});
pool.on("error", (error) => console.error(`an idle connection has failed: ${error.message}`));
pool.on("connect", (client) => client.on("error", () => {}));

export const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
