// Runs a statement on a connection of the library's user, without importing the user's driver.

import { isObject, isThenable } from "../common/input.js";
import type { Driver, Query } from "./driver.js";
import { drizzle } from "./drizzle.js";
import { knex } from "./knex.js";
import { kysely } from "./kysely.js";
import { pg } from "./pg.js";
import { postgresJs } from "./postgres-js.js";
import { prisma } from "./prisma.js";

/** A client, pool or transaction of `pg`, postgres.js, Drizzle, Kysely, Knex or Prisma, or a function for any other driver. */
export type Database =
  | { query(text: string, values: string[]): PromiseLike<unknown> }
  | { unsafe(text: string, values: string[]): PromiseLike<unknown> }
  | { execute(query: never): PromiseLike<unknown>; selectDistinctOn: unknown }
  | { executeQuery(query: never): PromiseLike<unknown> }
  | { raw(text: string): unknown; queryBuilder: unknown }
  | { $queryRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown> }
  | Query;

/** The drivers before `pg` have a `query`, too. */
const DRIVERS = [postgresJs, knex, kysely, drizzle, pg, prisma];

/** Returns the answer of the first driver that has one. */
export function askDrivers<T>(ask: (driver: Driver) => T | false | undefined): T | undefined {
  for (const driver of DRIVERS) {
    const answer = ask(driver);
    if (answer) return answer;
  }
  return undefined;
}

export function queryOf(database: Database): Query {
  const isFunction = typeof database === "function";
  const query = askDrivers((driver) => (driver.isCallable || !isFunction) && driver.queryOf(Object(database)));
  if (query) return query;
  if (isFunction) return database;
  throw new TypeError(
    "the first argument must be a client, pool or transaction of pg, postgres.js, Drizzle, Kysely, Knex or Prisma, or a " +
      `function (text, values) => rows${database instanceof Promise ? "; this is a promise, so await it" : ""}`,
  );
}

/**
 * Returns the column `result` of a statement that has one row.
 *
 * Parameters and results are `text`, which no driver converts. postgres.js would encode a `jsonb` a second time.
 */
export async function fetchText(query: Query, text: string, values: string[]): Promise<string> {
  const pending = query(text, values);
  // Many drivers start a statement only at `then`. `await` would call that later, perhaps after the transaction's end.
  const answer = isThenable(pending)
    ? await new Promise((resolve, reject) => pending.then(resolve, (error) => reject(withoutValues(error, values))))
    : pending;
  const rows = isObject(answer) ? answer.rows : answer;
  // A plugin may have changed the name of the column.
  const result = Array.isArray(rows) && rows.length === 1 ? Object.values(rows[0] ?? {})[0] : undefined;
  if (typeof result === "string") return result;
  throw new TypeError(
    "the database has not returned the rows of the statement; a function must return a promise of them",
  );
}

/** Removes the payload from the error of an ORM, because programs log errors. Its class and its cause stay. */
function withoutValues(error: unknown, values: string[]): unknown {
  if (!isObject(error)) return error;
  // Drizzle has the first, and TypeORM the second. `Reflect.set` does not throw if a property is read-only.
  for (const name of ["params", "parameters"]) if (Array.isArray(error[name])) Reflect.set(error, name, []);
  const quoted = `\nparams: ${values}`;
  for (const name of ["stack", "message"]) {
    const text = error[name];
    if (typeof text === "string" && text.includes(quoted)) Reflect.set(error, name, text.replaceAll(quoted, ""));
  }
  return error;
}

/** Reads a result that is JSON behind `json:`. Without that prefix, a plugin might parse it and rename its keys. */
export async function fetchJson<T>(query: Query, text: string, values: string[]): Promise<T> {
  return JSON.parse((await fetchText(query, text, values)).slice("json:".length));
}
