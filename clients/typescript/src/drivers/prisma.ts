// Prisma. It hides its connections, and a pool that it has created itself.

import { type Driver, hasMethods } from "./driver.js";
import { viewOfPool } from "./pg.js";

/** By default, Prisma ends a transaction after 5 seconds. This is the longest timer of Node.js, 24 days. */
const NO_LIMIT_MS = 2 ** 31 - 1;

const DEFAULT_POOL_SIZE = 10;

const isTransaction: Driver["isOneConnection"] = (db) => hasMethods(db, "$queryRawUnsafe") && !db.$connect;

export const prisma: Driver = {
  queryOf: (db) => (hasMethods(db, "$queryRawUnsafe") ? (text, values) => db.$queryRawUnsafe(text, ...values) : undefined),
  transactionsOf: (db) =>
    hasMethods(db, "$transaction") ? (run) => db.$transaction(run, { maxWait: NO_LIMIT_MS, timeout: NO_LIMIT_MS }) : undefined,
  isOneConnection: isTransaction,
  poolOf({ _engineConfig: engine }) {
    if (engine?.adapter?.adapterName !== "@prisma/adapter-pg") return undefined;
    const { externalPool, config } = engine.adapter;
    return viewOfPool(externalPool) ?? { identity: engine, size: () => config?.max || DEFAULT_POOL_SIZE };
  },
  refusesLateStatements: isTransaction,
  // The second code also stands for a transaction that has expired.
  isPoolTimeout: ({ message }, code) => code === "P2024" || (code === "P2028" && !/expired transaction/.test(message)),
};

/** Prisma quotes all arguments of an invalid call, maybe after lines of the program. An empty line ends them. */
export function withoutArguments(message: string): string {
  const call = message.search(/\(\)`\S{0,20} invocation/);
  if (call < 0) return message;
  const quote = /(\n\S{0,40}→[^\n]*\{\n|\n\n\{\n).*?(\n\n|$)/gs;
  return message.slice(0, call) + message.slice(call).replace(quote, "$1[REDACTED]$2");
}
