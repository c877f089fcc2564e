// What the services in TypeScript share.

import pg from "pg";

export const queue = "orders_example";
export const url = process.env.DATABASE_URL ?? "";

export const pool = new pg.Pool({
  connectionString: url,
  // More than a subscriber's concurrency, which is 16.
  max: 20,
  connectionTimeoutMillis: 10_000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 10_000,
});
// Without these, a restart of PostgreSQL would end the process.
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));
