// postgres.js. It shows neither its connections nor its running statements.

import { type Driver, type Foreign, hasMethods, type PoolView } from "./driver.js";

export const postgresJs: Driver = {
  isCallable: true,
  queryOf: (sql) => (hasMethods(sql, "unsafe") ? (text, values) => sql.unsafe(text, values) : undefined),
  transactionsOf: (sql) => (hasMethods(sql, "unsafe", "begin") ? (run) => sql.begin(run) : undefined),
  isOneConnection: (sql) => hasMethods(sql, "savepoint") || hasMethods(sql, "release"),
  poolOf: viewOfPostgresJs,
  // Version 3, which has no `rollback`, would send them on a connection that another transaction has by then.
  refusesLateStatements: (tx) => hasMethods(tx, "unsafe", "savepoint", "rollback"),
  // It fails a transaction for each error outside its own savepoints.
  savepointsOf: (tx) => (tx.unsafe && tx.savepoint ? (run) => tx.savepoint(run) : undefined),
  isPoolTimeout: (_, code) => code === "QUEUE_TIMEOUT",
};

function viewOfPostgresJs(sql: Foreign): PoolView | undefined {
  if (!hasMethods(sql, "unsafe") || !sql.options) return undefined;
  return { identity: sql.options, size: () => sql.options.max, waiting: () => sql.stats?.waiting };
}
