// Knex, on top of `pg`.

import { type Driver, hasMethods } from "./driver.js";
import { viewOfPool } from "./pg.js";

export const knex: Driver = {
  isCallable: true,
  queryOf(db) {
    if (!hasMethods(db, "raw") || !db.queryBuilder) return undefined;
    // Knex passes these options to `pg`. It would quote its own bindings in errors.
    return (text, values) => db.raw(text).options({ values });
  },
  transactionsOf: (db) => (hasMethods(db, "transaction", "queryBuilder") ? (run) => db.transaction(run) : undefined),
  isOneConnection: (db) => db.isTransaction === true,
  // It refuses statements after its own `commit` or `rollback`.
  hasEnded: (tx) => tx.isCompleted?.(),
  senderOf: (tx) => (tx.queryBuilder && tx.isTransaction ? [tx.client, "query"] : undefined),
  poolOf({ queryBuilder, client }) {
    if (!queryBuilder || !client) return undefined;
    if (!client.pool?.numPendingAcquires) return viewOfPool(client.config?.connectionPool);
    return { identity: client.pool, size: () => client.pool?.max, waiting: () => client.pool?.numPendingAcquires() };
  },
  clientOf: (tx) => tx.queryBuilder && tx.isTransaction && tx.client.acquireConnection(),
  isPoolTimeout: (error) => error.name === "KnexTimeoutError",
};
