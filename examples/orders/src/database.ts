// What the services in TypeScript share.

import pg from "pg";

export const queue = "orders_example";
export const url = process.env.DATABASE_URL ?? "";

export const pool = new pg.Pool({ connectionString: url, max: 4 });
// Without these, a restart of PostgreSQL would end the process.
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));

export async function transaction(action: (client: pg.PoolClient) => Promise<void>): Promise<void> {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await action(client);
    await client.query("COMMIT");
  } catch (error) {
    await client.query("ROLLBACK");
    throw error;
  } finally {
    client.release();
  }
}
