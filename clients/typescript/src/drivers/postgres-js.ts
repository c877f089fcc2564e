// postgres.js. It shows neither its connections nor its running statements.

import { type Driver, hasMethods } from "./driver.js";

export const postgresJs: Driver = {
  isCallable: true,
  queryOf: (sql) => (hasMethods(sql, "unsafe") ? (text, values) => sql.unsafe(text, values) : undefined),
  transactionsOf: (sql) => (hasMethods(sql, "unsafe", "begin") ? (run) => sql.begin(run) : undefined),
  isOneConnection: (sql) => Boolean(sql.savepoint || sql.release),
  // It fails a transaction for each error outside its own savepoints.
  savepointsOf: (tx) => (tx.unsafe && tx.savepoint ? (run) => tx.savepoint(run) : undefined),
  isPoolTimeout: (_, code) => code === "QUEUE_TIMEOUT",
};
