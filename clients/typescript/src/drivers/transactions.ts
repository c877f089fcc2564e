// Takes transactions from the pool or ORM of the library's user, without importing it.

import { codeOf, type Database, type Query, queryOf, type Session } from "./database.js";
import { inPgTransaction, type PgPool } from "./pg.js";

/** What a transaction function calls inside its transaction. A driver that the library does not know needs `query`. */
export type Transactional<Tx> = (tx: Tx, query?: Query) => Promise<void>;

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

export interface Transactions {
  /** Commits if `action` resolves. Otherwise it rolls back, and rejects. */
  run(action: (session: Session) => Promise<void>): Promise<void>;
  /** Whether a function of the user opens them, which may do so wrongly. */
  readonly needsCheck?: boolean;
}

type Members = Record<string, unknown>;

type TransactionFunction = (run: Transactional<unknown>) => PromiseLike<unknown>;

/**
 * An ORM would lend the connection to others after a ROLLBACK, while the handler can still use it. An error frees the
 * locks as well, and PostgreSQL refuses all later statements.
 */
const ABORT = "DO 'BEGIN RAISE ''the attempt has ended, so once aborts its transaction''; END'";

export function transactionsOf(source: TransactionSource): Transactions {
  const given = Object(source);
  const has = (method: string) => typeof given[method] === "function";
  if (isOneConnection(given) || isOneConnection(Object(given.$client))) {
    throw new TypeError("`once` needs a pool, because concurrent handlers cannot share a connection or a transaction");
  }
  if (has("connect") && "totalCount" in given) return { run: (action) => inPgTransaction(given as PgPool, action) };
  if (has("unsafe") && has("begin")) return managedBy((run) => given.begin(run));
  if (has("transaction") && has("executeQuery")) return managedBy((run) => given.transaction().execute(run));
  if (has("transaction") && (has("selectDistinctOn") || has("queryBuilder"))) {
    return managedBy((run) => given.transaction(run));
  }
  if (typeof source === "function") return { ...managedBy(given), needsCheck: true };
  throw new TypeError(
    "the first argument of `once` must be a pg.Pool, an instance of postgres.js, Drizzle, Kysely or Knex, or a " +
      "function such as (run) => db.transaction(run)",
  );
}

function isOneConnection({ isTransaction, escapeLiteral, release, savepoint, rollback }: Members): boolean {
  return isTransaction === true || [escapeLiteral, release, savepoint, rollback].some(Boolean);
}

/** Returns savepoints of a test's transaction. */
export function savepointsOf(transaction: Database): Transactions {
  const query = queryOf(transaction);
  const given = Object(transaction);
  // postgres.js fails a transaction for each error outside its own savepoints, also below Drizzle.
  if (given.unsafe && given.savepoint) return managedBy((run) => given.savepoint(run));
  if (given.selectDistinctOn && given.rollback) return managedBy((run) => given.transaction(run));
  return managedBy(async (run) => {
    await query("SAVEPOINT queen_once", []);
    try {
      await run(transaction);
    } catch (error) {
      await query("ROLLBACK TO queen_once", []);
      throw error;
    } finally {
      await query("RELEASE queen_once", []);
    }
  });
}

/** Finds the client of `pg` below a transaction of Drizzle or Knex, and closes it. */
async function endPgClient(tx: unknown): Promise<void> {
  const given = Object(tx);
  const client = given.session?.client ?? (await given.client?.acquireConnection?.()) ?? given;
  if (typeof client.escapeLiteral === "function") await client.end();
}

function managedBy(transact: TransactionFunction): Transactions {
  return {
    async run(action) {
      const start: Transactional<unknown> = async (tx, query = queryOf(tx as Database)) => {
        const abort = async () => query(ABORT, []);
        const cut = () => void endPgClient(tx).catch(() => {});
        await action({ tx, query, cut, abort: () => void abort().catch(() => {}) });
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

/** Returns whether a pool of `pg`, Knex, postgres.js or Prisma has had no free connection in time. */
export function isPoolTimeout(error: unknown): boolean {
  const { name, message } = Object(error);
  if (message === "timeout exceeded when trying to connect" || name === "KnexTimeoutError") return true;
  return ["QUEUE_TIMEOUT", "P2024", "P2028"].includes(codeOf(error) ?? "");
}
