// Takes transactions from the pool or ORM of the library's user, without importing it.

import { askDrivers, codeOf, type Database, queryOf } from "./database.js";
import type { Transactional, TransactionFunction, Transactions } from "./driver.js";

/**
 * A `pg.Pool`, an instance of postgres.js, Drizzle, Kysely or Knex, or a function that calls `run` in a new transaction,
 * commits if that resolves, and rolls back if it rejects.
 */
export type TransactionSource =
  | { totalCount: number; connect: unknown }
  | { unsafe: unknown; begin: unknown }
  | { transaction: unknown }
  // biome-ignore lint/suspicious/noExplicitAny: the user then gives the type, either of `run` or of the handler's `tx`.
  | ((run: Transactional<any>) => PromiseLike<unknown>);

/** The type of a source's transactions. */
export type TransactionOf<Source> = Source extends { connect(): Promise<infer Tx>; connect(callback: never): void }
  ? Tx
  : Source extends { begin(options: string, run: (tx: infer Tx) => never): unknown }
    ? Tx
    : Source extends { transaction(): { execute(run: (tx: infer Tx) => never): unknown } }
      ? Tx
      : Source extends { transaction(run: (tx: infer Tx) => never): unknown }
        ? Tx
        : Source extends (run: Transactional<infer Tx>) => unknown
          ? Tx
          : never;

/**
 * An ORM would lend the connection to others after a ROLLBACK, while the handler can still use it. An error frees the
 * locks as well, and PostgreSQL refuses all later statements.
 */
const ABORT = "DO 'BEGIN RAISE ''the attempt has ended, so once aborts its transaction''; END'";

export function transactionsOf(source: TransactionSource): Transactions {
  const given = Object(source);
  if (askDrivers((driver) => driver.isOneConnection(given))) {
    throw new TypeError("`once` needs a pool, because concurrent handlers cannot share a connection or a transaction");
  }
  const known = askDrivers((driver) => driver.transactionsOf(given));
  if (known) return typeof known === "function" ? managedBy(known) : known;
  if (typeof source === "function") return { ...managedBy(given), needsCheck: true };
  throw new TypeError(
    "the first argument of `once` must be a pg.Pool, an instance of postgres.js, Drizzle, Kysely or Knex, or a " +
      "function such as (run) => db.transaction(run)",
  );
}

/** Returns savepoints of the transaction of a test, or of another handler. */
export function savepointsOf(transaction: unknown, query = queryOf(transaction as Database)): Transactions {
  const own = askDrivers((driver) => driver.savepointsOf?.(Object(transaction)));
  if (own) return managedBy(own);
  return managedBy(async (run) => {
    await query("SAVEPOINT queen_once", []);
    try {
      await run(transaction, query);
      await query("RELEASE queen_once", []);
    } catch (error) {
      await query("ROLLBACK TO queen_once", []);
      await query("RELEASE queen_once", []);
      throw error;
    }
  });
}

function managedBy(transact: TransactionFunction): Transactions {
  return {
    async run(action) {
      const start: Transactional<unknown> = async (tx, query = queryOf(tx as Database)) => {
        const abort = async () => query(ABORT, []);
        const cut = async () => askDrivers((driver) => driver.cut?.(Object(tx)));
        await action({ tx, query, cut: () => void cut().catch(() => {}), abort: () => void abort().catch(() => {}) });
      };
      let running: Promise<void> | undefined;
      try {
        await transact((tx, query) => {
          running = start(tx, query);
          running.catch(() => {});
          return running;
        });
      } finally {
        // Knex returns as soon as a handler ends the transaction itself, and a failed rollback can hide the first error.
        await running;
      }
      if (!running) throw new TypeError("the transaction function of `once` has returned without calling its argument");
    },
  };
}

/** Prisma has no driver here: programs give `once` a function for it. */
const PRISMA_POOL_TIMEOUTS = ["P2024", "P2028"];

/** Returns whether a pool has had no free connection in time. */
export function isPoolTimeout(error: unknown): boolean {
  const code = codeOf(error);
  return askDrivers((driver) => driver.isPoolTimeout?.(Object(error), code)) ?? PRISMA_POOL_TIMEOUTS.includes(code ?? "");
}
