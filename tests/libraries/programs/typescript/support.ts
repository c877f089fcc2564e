import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { Worker, type WorkerOptions } from "queen-jobs";

export const url = process.env.DATABASE_URL ?? "";
export const pool = new pg.Pool({ connectionString: url, allowExitOnIdle: true });

/** Returns the first column of each row. */
export async function column(text: string, ...values: unknown[]): Promise<unknown[]> {
  return (await pool.query({ text, values, rowMode: "array" })).rows.map(([first]) => first);
}

export async function options(queue: string, ...names: string[]): Promise<unknown[]> {
  const [all] = (await column("SELECT queen.configure($1)", queue)) as [Record<string, unknown>];
  return names.map((name) => all[name]);
}

export function deadLetters(queue: string): Promise<unknown[]> {
  return column("SELECT error_code FROM queen.dlq($1) ORDER BY 1", queue);
}

export async function until(condition: () => unknown): Promise<void> {
  const end = performance.now() + 120_000;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`waited in vain for ${condition}`);
    await sleep(20);
  }
}

/** Waits until all jobs that are due are done or dead letters. */
export function settled(queue: string): Promise<void> {
  const text = `SELECT pending + processing = 0 AND NOT EXISTS (SELECT FROM queen.timers WHERE queue = $1 AND deliver_at <= now())
                  FROM queen.queues WHERE queue = $1`;
  return until(async () => (await column(text, queue))[0]);
}

/** Runs a worker while `action` does. */
export async function withWorker(settings: WorkerOptions, action: () => Promise<unknown>): Promise<void> {
  const stop = new AbortController();
  const running = new Worker(settings).run(url, { signal: stop.signal });
  try {
    await Promise.race([action(), running]);
  } finally {
    stop.abort();
    await running;
  }
}

export function runAll(settings: WorkerOptions, queue: string): Promise<void> {
  return withWorker(settings, () => settled(queue));
}

export async function inTransaction(action: (client: pg.PoolClient) => Promise<unknown>): Promise<void> {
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
