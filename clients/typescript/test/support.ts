import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { type Subscriber, Worker, type WorkerOptions } from "queen-jobs";

/** A database with queen. Each file of tests has its own. */
export const url = process.env.DATABASE_URL ?? "";
if (!url) throw new Error("run these tests with: make t L=workers F=typescript_package");

export const PACKAGE = fileURLToPath(new URL("..", import.meta.url));

export const pool = new pg.Pool({ connectionString: url, max: 4 });
after(() => pool.end());

/** A wait for unknown jobs. Unlike with 0, a worker first gives such a job back, as it does by default. */
export const BRIEF_WAIT = "50ms";

/** Opens a socket to the server of the database. */
export function socketToServer(): Socket {
  const { host, port } = new pg.Client(url);
  return host.startsWith("/") ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
}

export function newQueue(): string {
  return `queue-${randomUUID()}`;
}

export function vectors<T>(name: string): (T & { title: string })[] {
  return JSON.parse(readFileSync(`${PACKAGE}/../../crates/queen-jobs/vectors/${name}.json`, "utf8"));
}

/** Returns the first column of each row. */
export async function column(text: string, ...values: unknown[]): Promise<unknown[]> {
  return (await pool.query({ text, values, rowMode: "array" })).rows.map(([first]) => first);
}

export async function until(what: string, condition: () => unknown): Promise<void> {
  const end = performance.now() + 120_000;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`the test has waited in vain for ${what}`);
    await sleep(20);
  }
}

export function settled(queue: string): Promise<void> {
  const left = "SELECT pending + processing = 0 FROM queen.queues WHERE queue = $1";
  return until("all jobs to be settled", async () => (await column(left, queue))[0]);
}

/** Runs a worker while `action` does, and returns its log. */
export async function withWorker(
  options: WorkerOptions,
  action: (lines: string[]) => Promise<unknown>,
  login = url,
): Promise<string> {
  const lines: string[] = [];
  const write = (line: string) => void lines.push(line);
  const stop = new AbortController();
  const worker = new Worker({ lease: "1h", logger: { info: write, warn: write, error: write }, ...options });
  const running = worker.run(login, { signal: stop.signal });
  try {
    await Promise.race([action(lines), running]);
  } finally {
    stop.abort();
    await running;
  }
  return lines.join("\n");
}

/** Runs a subscriber until `condition` is true. */
export async function subscribeUntil(subscriber: Subscriber, condition: () => unknown): Promise<void> {
  const stop = new AbortController();
  const running = subscriber.run(url, { signal: stop.signal });
  try {
    await Promise.race([until("the events", condition), running]);
  } finally {
    stop.abort();
    await running;
  }
}

/** Calls `action` with the URL of a new login that has these roles. */
export async function withLogin(roles: string[], action: (login: string) => Promise<unknown>): Promise<void> {
  const name = `login_${randomUUID().replaceAll("-", "")}`;
  await pool.query(`CREATE ROLE ${name} LOGIN ${roles.length > 0 ? `IN ROLE ${roles.join()}` : ""}`);
  try {
    await action(`${url}${url.includes("?") ? "&" : "?"}user=${name}`);
  } finally {
    await pool.query(`DROP ROLE ${name}`);
  }
}

export async function inTransaction(end: "COMMIT" | "ROLLBACK", action: (client: pg.PoolClient) => Promise<unknown>) {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await action(client);
    await client.query(end);
    client.release();
  } catch (error) {
    client.release(true);
    throw error;
  }
}
