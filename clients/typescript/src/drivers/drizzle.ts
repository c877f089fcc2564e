// Drizzle, on top of `pg` or postgres.js.

import { type Driver, type Foreign, hasMethods, type Transactional, withMethod } from "./driver.js";
import { pg, viewOfPool } from "./pg.js";
import { postgresJs } from "./postgres-js.js";

export const drizzle: Driver = {
  queryOf(db) {
    if (!hasMethods(db, "execute") || !db.selectDistinctOn) return undefined;
    // An `SQLWrapper`.
    return (sql, params) => db.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) });
  },
  transactionsOf: (db) => (hasMethods(db, "transaction", "selectDistinctOn") ? (run) => transact(db, run) : undefined),
  isOneConnection: (db) =>
    hasMethods(db, "rollback") || [pg, postgresJs].some((one) => one.isOneConnection(Object(db.$client))),
  // postgres.js needs its own savepoints.
  savepointsOf: (tx) => (tx.selectDistinctOn && tx.rollback ? (run) => tx.transaction(run) : undefined),
  senderOf: (tx) => pg.senderOf?.(Object(tx.session?.client)),
  poolOf: (db, classes) => viewOfPool(db.session?.client) ?? postgresJs.poolOf(Object(db.session?.client), classes),
  clientOf: (tx, classes) => pg.clientOf?.(Object(tx.session?.client), classes),
  refusesLateStatements: (tx) => postgresJs.refusesLateStatements?.(Object(tx.session?.client)) ?? false,
};

/** Drizzle never releases a client of `pg` whose BEGIN has failed, so each stale connection would shrink the pool. */
async function transact(db: Foreign, run: Transactional<unknown>): Promise<unknown> {
  const pool = db.session?.client;
  if (!viewOfPool(pool)) return db.transaction(run);
  const { connect } = pool;
  let release: ((error: unknown) => void) | undefined;
  const watchedConnect = async (...given: unknown[]) => {
    const client = await connect.apply(pool, given);
    release = client?.release;
    return client;
  };
  const onBegun = (tx: unknown) => {
    release = undefined;
    return run(tx);
  };
  try {
    return await withMethod(pool, "connect", watchedConnect, () => db.transaction(onBegun));
  } catch (error) {
    try {
      release?.(error);
    } catch {
      // This version of Drizzle has released it.
    }
    throw error;
  }
}

const STATEMENT = "Failed query: ";
const PARAMETERS = "\nparams: ";

/** Drizzle's message has only the statement. The cause goes before it, where no mask and no limit of length removes it. */
export function beforeStatement(message: string, cause: string): string {
  return message.replace(STATEMENT, () => `${cause}\n${STATEMENT}`);
}

/** Returns the text of Drizzle's error with that of the driver, which the log needs too. Other texts stay. */
export function withDriverMessage(message: string, error: Foreign): string {
  const cause = message.includes(STATEMENT) ? error?.cause?.message : undefined;
  return typeof cause === "string" && !message.includes(cause) ? beforeStatement(message, cause) : message;
}

/** Drizzle ends the message of a failed statement with its parameters, which often come from the payload. */
export function withoutParameters(message: string): string {
  return hasParameters(message) ? `${message.slice(0, startOfParameters(message))}${PARAMETERS}[REDACTED]` : message;
}

export function hasParameters(message: string): boolean {
  return startOfParameters(message) >= 0;
}

function startOfParameters(message: string): number {
  const statement = message.indexOf(STATEMENT);
  return statement < 0 ? -1 : message.indexOf(PARAMETERS, statement);
}
