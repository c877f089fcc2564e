// Takes transactions from the pool or ORM of the library's user, without importing it.

import { askDrivers, type Database, queryOf } from "./database.js";
import type { Query, Session, Transactional, TransactionFunction, Transactions } from "./driver.js";
import { codeOf } from "./error-codes.js";
import { cutClient, leadsToPooler, type PoolClient } from "./pg.js";

/**
 * A `pg.Pool`, an instance of postgres.js, Drizzle, Kysely, Knex or Prisma, or a function that calls `run` in a new
 * transaction, commits if that resolves, and rolls back if it rejects.
 */
export type TransactionSource =
  | { totalCount: number; connect: unknown }
  | { unsafe: unknown; begin: unknown }
  | { transaction: unknown }
  | { $transaction: unknown }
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
          : Source extends { $transaction(run: (tx: infer Tx) => never): unknown }
            ? Tx
            : never;

/**
 * After a plain ROLLBACK, the handler's later statements would commit one by one. These free all locks, also from within
 * a savepoint, and leave a failed transaction, in which PostgreSQL refuses statements.
 */
const ABORT = ["ROLLBACK AND CHAIN", "DO 'BEGIN RAISE ''the attempt has ended, so once aborts its transaction''; END'"];

export function transactionsOf(source: TransactionSource): Transactions {
  const given = Object(source);
  if (askDrivers((driver) => driver.isOneConnection(given))) {
    throw new TypeError("`once` needs a pool, because concurrent handlers cannot share a connection or a transaction");
  }
  const known = askDrivers((driver) => driver.transactionsOf(given));
  if (known) return typeof known === "function" ? managedBy(known) : known;
  if (typeof source === "function") return { ...managedBy(given), needsCheck: true };
  throw new TypeError(
    "the first argument of `once` must be a pg.Pool, an instance of postgres.js, Drizzle, Kysely, Knex or Prisma, or a " +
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

/** A transaction that an ORM or a function of the user begins and ends around a callback. */
class ManagedSession implements Session {
  /** Whether the callback has settled, after which the connection may be back in its pool at any time. */
  #isOver = false;
  #aborting: Promise<unknown> | undefined;

  constructor(
    readonly tx: unknown,
    readonly query: Query,
    private readonly client: PoolClient | undefined,
    private readonly rejectCallback: (error: Error) => void,
  ) {}

  get isBehindPooler(): boolean {
    return this.client !== undefined && leadsToPooler(this.client);
  }

  async perform(action: (session: Session) => Promise<void>): Promise<void> {
    try {
      await action(this);
    } finally {
      this.#isOver = true;
      if (this.#aborting) await this.#aborting;
    }
  }

  abort(): boolean {
    const tx = Object(this.tx);
    if (this.#isOver || hasEnded(tx)) return false;
    // Prisma needs ABORT, too: a nested write that has begun would go on after its rollback.
    this.#aborting ??= this.client ? cutClient(this.client) : Promise.allSettled(ABORT.map(async (text) => this.query(text, [])));
    // The ORM lends the connection to others after a rejection, so the handler must have lost its way to it.
    if (!this.client && !askDrivers((driver) => driver.refusesLateStatements?.(tx))) return false;
    void this.#aborting.then(() => this.rejectCallback(new Error("the attempt has ended")));
    return true;
  }

  cut(): void {
    if (this.client) this.#aborting ??= cutClient(this.client);
  }
}

const hasEnded = (tx: unknown) => askDrivers((driver) => driver.hasEnded?.(Object(tx)));

function managedBy(transact: TransactionFunction): Transactions {
  return {
    async run(action, borrower) {
      const start = async (reject: (error: Error) => void, tx: unknown, query = queryOf(tx as Database)) => {
        const client = borrower && (await askDrivers((driver) => driver.clientOf?.(Object(tx), borrower.pg)));
        await new ManagedSession(tx, query, client?.escapeLiteral ? client : undefined, reject).perform(action);
      };
      let running: Promise<void> | undefined;
      const callback: Transactional<unknown> = (tx, query) =>
        new Promise((resolve, reject) => {
          // Knex calls back even if its BEGIN has failed, and rejects with that error.
          if (borrower && hasEnded(tx)) throw new TypeError("the transaction given to `once` has ended");
          running = start(reject, tx, query);
          running.then(resolve, reject);
        });
      try {
        await transact((tx, query) => {
          const settled = callback(tx, query);
          settled.catch(() => {});
          return settled;
        });
      } finally {
        borrower?.onReturned();
        // Knex returns as soon as a handler ends the transaction itself, and a failed rollback can hide the first error.
        await running;
      }
      if (!running) throw new TypeError("the transaction function of `once` has returned without calling its argument");
    },
  };
}

/** Returns whether a pool has had no free connection in time. */
export function isPoolTimeout(error: unknown): boolean {
  const code = codeOf(error);
  const errors = [Object(error), Object(Object(error).cause)];
  return askDrivers((driver) => errors.some((one) => driver.isPoolTimeout?.(one, code))) ?? false;
}
