// Recognizes a `pg.Pool` that nobody has changed, without importing `pg`.
//
// Such a pool treats all its callers alike. A subclass, a wrapper, a tracer or a listener of `acquire` may look at the
// caller's async context, and choose a transaction, a tenant or a span by it.

export interface PoolClient {
  query(text: string, values: string[]): Promise<unknown>;
  getTransactionStatus(): string | null;
  release(error?: unknown): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

export interface Pool {
  /** Each pool has its own object, so this identifies the pool also behind a `Proxy`. */
  readonly options: { max: number; connectionTimeoutMillis?: number | undefined };
  readonly Client: { prototype: PoolClient };
  readonly idleCount: number;
  readonly totalCount: number;
  readonly ending: boolean;
  /** The requests for a connection that have neither got one nor begun a login. */
  readonly _pendingQueue: readonly Request[];
  query(text: string, values: string[]): Promise<unknown>;
  connect(callback: (error: unknown, client: PoolClient) => void): void;
  listenerCount(event: string): number;
  on(event: "release", listener: (this: Pool) => void): unknown;
}

export interface Request {
  readonly timedOut?: boolean;
}

const declaringClasses = new WeakMap<object, unknown>();

/** Returns whether a method stands in the source of a class. A replacement does not, even with the same name. */
function declares(type: unknown, method: unknown): boolean {
  if (typeof type !== "function" || typeof method !== "function") return false;
  if (!declaringClasses.has(method)) {
    const source = (code: unknown) => Function.prototype.toString.call(code);
    declaringClasses.set(method, source(type).startsWith("class") && source(type).includes(source(method)) && type);
  }
  return declaringClasses.get(method) === type;
}

export function isPlainPool(database: object): database is Pool {
  // `pg.Pool` only adds a constructor to the class of `pg-pool`.
  const base: unknown = database.constructor && Object.getPrototypeOf(database.constructor);
  const pool = database as Pool & { _pulseQueue: unknown };
  if (!declares(base, pool.query) || !declares(base, pool.connect) || !declares(base, pool._pulseQueue)) return false;
  const { query, getTransactionStatus } = pool.Client.prototype;
  if (!declares(pool.Client, query) || !declares(pool.Client, getTransactionStatus)) return false;
  if (!Array.isArray(pool._pendingQueue)) return false;
  // A pool of one connection runs all its statements in order, and programs use it like a client.
  return pool.options.max > 1 && pool.listenerCount("acquire") === 0;
}

/** Returns whether a client of a plain pool is unchanged, too, and was not released inside of a transaction. */
export function isPlainClient(pool: Pool, client: PoolClient): boolean {
  return client.query === pool.Client.prototype.query && client.getTransactionStatus() === "I";
}
