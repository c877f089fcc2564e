// Kysely. It hides its connections.

import { type Driver, hasMethods } from "./driver.js";

export const kysely: Driver = {
  queryOf(db) {
    if (!hasMethods(db, "executeQuery")) return undefined;
    // What `CompiledQuery.raw` returns.
    return (sql, parameters) => {
      const node = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return db.executeQuery({ sql, parameters, query: node, queryId: { queryId: "queen-jobs" } });
    };
  },
  transactionsOf: (db) =>
    hasMethods(db, "transaction", "executeQuery") ? (run) => db.transaction().execute(run) : undefined,
  isOneConnection: (db) => db.isTransaction === true,
  senderOf: (tx) => (tx.getExecutor && tx.isTransaction ? [tx.getExecutor(), "provideConnection"] : undefined),
};
