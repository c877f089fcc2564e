// A table that the tests of `once` write to. Each test has its own queue, and so its own rows.

import type { TestContext } from "node:test";
import { afterAttempt, type JobOptions, type Outcome } from "queen-jobs";
import { column, newQueue, pool } from "./support.js";

await pool.query("CREATE TABLE ledger (queue text, n int, UNIQUE (queue, n) DEFERRABLE INITIALLY DEFERRED)");

export const BOOK = "INSERT INTO ledger VALUES ($1, $2::text::int)";

export function options(attempts = 2): JobOptions {
  return { queue: newQueue(), name: "it's a \\ $1 task", retry: { attempts, firstPause: "1ms" } };
}

export const booked = (queue: string) => column("SELECT n FROM ledger WHERE queue = $1 ORDER BY n", queue);

export const deadCodes = (queue: string) => column("SELECT error_code FROM queen.dlq($1)", queue);

/** Returns a list that gets what the hooks learn. */
export function outcomesOf(t: TestContext, queue: string): Outcome[] {
  const outcomes: Outcome[] = [];
  t.after(afterAttempt(({ context, outcome }) => context.queue === queue && outcomes.push(outcome)));
  return outcomes;
}
