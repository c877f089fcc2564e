// Kysely. It keeps its pool and its clients in private fields, so the library watches which of them gets a call.
// That finds nothing with another dialect, or with another copy of `pg` than the library's.

import { within } from "../common/waiting.js";
import { type Driver, type Foreign, hasMethods, type PgClasses, type PoolView, withMethod } from "./driver.js";
import { viewOfPool } from "./pg.js";

/** The seconds that Kysely gets to create its pool. */
const START_TIME = 5;

/** By Kysely's connections. */
const clients = new WeakMap<object, unknown>();

/** Returns what `CompiledQuery.raw` does. */
function compiled(sql: string, parameters: string[]): object {
  const node = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
  return { sql, parameters, query: node, queryId: { queryId: "queen-jobs" } };
}

export const kysely: Driver = {
  queryOf: (db) => (hasMethods(db, "executeQuery") ? (sql, values) => db.executeQuery(compiled(sql, values)) : undefined),
  transactionsOf: (db) =>
    hasMethods(db, "transaction", "executeQuery") ? (run) => db.transaction().execute(run) : undefined,
  isOneConnection: (db) => db.isTransaction === true,
  poolOf: (db, pg) => (hasMethods(db, "getExecutor") ? findPool(db, pg) : undefined),
  clientOf: (tx, pg) =>
    tx.getExecutor && tx.isTransaction && tx.getExecutor().provideConnection((one: object) => findClient(one, pg)),
  senderOf: (tx) => (tx.getExecutor && tx.isTransaction ? [tx.getExecutor(), "provideConnection"] : undefined),
};

/** Returns the object whose method `action` calls at once. That call gets `answer` instead of running. */
function receiverOf(type: { prototype: object }, name: string, answer: () => unknown, action: () => Promise<unknown>): unknown {
  let receiver: unknown;
  async function record(this: unknown) {
    receiver = this;
    return answer();
  }
  withMethod(type.prototype, name, record, action).catch(() => {});
  return receiver;
}

async function findPool(db: Foreign, { Pool }: PgClasses): Promise<PoolView | undefined> {
  const borrow = async () => db.getExecutor().provideConnection(async () => {});
  const find = () => viewOfPool(receiverOf(Pool, "connect", () => Promise.reject(new Error("not needed")), borrow));
  // Kysely starts its driver at the first request.
  return find() ?? within(START_TIME, borrow()).then(find);
}

function findClient(connection: Foreign, { Client }: PgClasses): unknown {
  if (!clients.has(connection)) {
    const send = async () => connection.executeQuery(compiled("SELECT 1", []));
    const client = receiverOf(Client, "query", () => ({ rows: [] }), send);
    clients.set(connection, client);
  }
  return clients.get(connection);
}
