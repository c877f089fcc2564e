// Drizzle, on top of `pg` or postgres.js.

import { type Driver, hasMethods } from "./driver.js";
import { pg } from "./pg.js";
import { postgresJs } from "./postgres-js.js";

export const drizzle: Driver = {
  queryOf(db) {
    if (!hasMethods(db, "execute") || !db.selectDistinctOn) return undefined;
    // An `SQLWrapper`.
    return (sql, params) => db.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) });
  },
  transactionsOf: (db) => (hasMethods(db, "transaction", "selectDistinctOn") ? (run) => db.transaction(run) : undefined),
  isOneConnection: (db) => Boolean(db.rollback) || [pg, postgresJs].some((one) => one.isOneConnection(Object(db.$client))),
  // postgres.js needs its own savepoints.
  savepointsOf: (tx) => (tx.selectDistinctOn && tx.rollback ? (run) => tx.transaction(run) : undefined),
  senderOf: (tx) => pg.senderOf?.(Object(tx.session?.client)),
  cut: (tx) => pg.cut?.(Object(tx.session?.client)),
};

/** Drizzle ends the message of a failed statement with its parameters, which often come from the payload. */
export function withoutParameters(message: string): string {
  const query = message.indexOf("Failed query: ");
  const start = query < 0 ? -1 : message.indexOf("\nparams: ", query);
  return start < 0 ? message : `${message.slice(0, start)}\nparams: [REDACTED]`;
}
