// Runs a statement on a connection of the library's user, without importing the user's driver.

import { isObject, isThenable } from "../common/input.js";

/** Runs a statement with the parameters `$1`, `$2` and so on, and returns its rows as objects. */
export type Query = (text: string, values: string[]) => PromiseLike<unknown>;

/** A client, pool or transaction of `pg`, postgres.js, Drizzle, Kysely or Knex, or a function for any other driver. */
export type Database =
  | { query(text: string, values: string[]): PromiseLike<unknown> }
  | { unsafe(text: string, values: string[]): PromiseLike<unknown> }
  | { execute(query: never): PromiseLike<unknown>; selectDistinctOn: unknown }
  | { executeQuery(query: never): PromiseLike<unknown> }
  | { raw(text: string): unknown; queryBuilder: unknown }
  | Query;

/** A connection that `once` has taken for a transaction. */
export interface Session {
  /** What the handler gets. */
  readonly tx: unknown;
  readonly query: Query;
  /** If present, the transaction is not open yet. Sends BEGIN and a statement, with the values in its text. */
  readonly beginWith?: Query;
  /** Sends a statement and COMMIT in the same way. */
  readonly commitWith?: Query;
  /** Makes the transaction fail while its handler still runs. */
  abort(): void;
  /** Closes a silent connection, so that its pool replaces it. Not all ORMs allow that. */
  cut(): void;
}

type Methods = Partial<Record<string, (...values: unknown[]) => PromiseLike<unknown>>>;

type KnexRaw = { options(options: { values: string[] }): PromiseLike<unknown> };

export function queryOf(database: Database): Query {
  const { unsafe, query, execute, selectDistinctOn, executeQuery, raw, queryBuilder } = (database ?? {}) as Methods;
  // The `sql` of postgres.js is a function, too, and so is Knex.
  if (typeof unsafe === "function") return (text, values) => unsafe.call(database, text, values);
  if (typeof raw === "function" && queryBuilder) {
    // Knex passes these options to `pg`. It would quote its own bindings in errors.
    return (text, values) => (raw.call(database, text) as unknown as KnexRaw).options({ values });
  }
  if (typeof database === "function") return database;
  if (typeof executeQuery === "function") {
    // What Kysely's `CompiledQuery.raw` returns.
    return (sql, parameters) => {
      const node = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return executeQuery.call(database, { sql, parameters, query: node, queryId: { queryId: "queen-jobs" } });
    };
  }
  if (typeof execute === "function" && selectDistinctOn) {
    // An `SQLWrapper` of Drizzle.
    return (sql, params) => execute.call(database, { getSQL: () => ({ toQuery: () => ({ sql, params }) }) });
  }
  if (typeof query === "function") return (text, values) => query.call(database, text, values);
  throw new TypeError(
    "the first argument must be a client, pool or transaction of pg, postgres.js, Drizzle, Kysely or Knex, or a function " +
      `(text, values) => rows${database instanceof Promise ? "; this is a promise, so await it" : ""}`,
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

/** Returns the SQLSTATE of an error, or else the driver's own code. Drizzle has it in `cause`, and Prisma in `meta`. */
export function codeOf(error: unknown): string | undefined {
  const { meta, code, cause } = Object(error);
  return [meta?.code, code, cause?.code].find((one) => typeof one === "string");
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
