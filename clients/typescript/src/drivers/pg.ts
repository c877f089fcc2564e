// The driver `pg`. BEGIN and COMMIT share their round trips with the statements of `once`.

import { type Borrower, type Driver, type Foreign, hasMethods, type PoolView, type Query, type Session } from "./driver.js";

type Answer = { command: string };

export interface PoolClient {
  processID?: number;
  connection?: { stream: { destroy(): void } };
  query(text: string, values?: string[]): Promise<Answer | Answer[]>;
  escapeLiteral(text: string): string;
  getTransactionStatus(): string | null;
  end(): Promise<void>;
  release(destroy?: unknown): void;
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
  connect(): Promise<PoolClient>;
  connect(callback: (error: unknown, client: PoolClient) => void): void;
  listenerCount(event: string): number;
  on(event: "release", listener: (this: Pool) => void): unknown;
}

export interface Request {
  readonly timedOut?: boolean;
}

export const pg: Driver = {
  queryOf: (client) => (hasMethods(client, "query") ? (text, values) => client.query(text, values) : undefined),
  transactionsOf: (pool) =>
    hasMethods(pool, "connect") && "totalCount" in pool ? { run: (...given) => inPgTransaction(pool, ...given) } : undefined,
  isOneConnection: (client) => hasMethods(client, "escapeLiteral") || hasMethods(client, "release"),
  senderOf: (client) => (client.escapeLiteral ? [client, "query"] : undefined),
  poolOf: viewOfPool,
  clientOf: (client) => hasMethods(client, "escapeLiteral", "release") && client,
  isPoolTimeout: (error) => error.message === "timeout exceeded when trying to connect",
};

const ignore = () => {};

export function viewOfPool(pool: Foreign): PoolView | undefined {
  if (typeof pool?.totalCount !== "number" || !pool.options) return undefined;
  return { identity: pool.options, size: () => pool.options.max, waiting: () => pool.waitingCount };
}

/** Closes a client that an ORM has borrowed, without waiting for the server. It then refuses all statements. */
export function cutClient(client: PoolClient): Promise<void> {
  client.on("error", ignore);
  const closed = client.end();
  client.connection?.stream.destroy();
  return closed.catch(ignore);
}

const MAX_LINUX_PID = 2 ** 22;

/** A pooler announces 32 random bits as its process id. */
export function leadsToPooler({ processID = 0 }: PoolClient): boolean {
  return processID < 0 || processID > MAX_LINUX_PID;
}

async function inPgTransaction(pool: Pool, action: (session: Session) => Promise<void>, borrower?: Borrower): Promise<void> {
  const session = new PgSession(await pool.connect(), borrower);
  try {
    await action(session);
    await session.end("COMMIT");
  } catch (error) {
    await session.end("ROLLBACK").catch(() => session.abort());
    throw error;
  }
}

class PgSession implements Session {
  readonly tx: PoolClient;
  #state: "idle" | "open" | "ending" | "released" = "idle";

  constructor(
    private readonly client: PoolClient,
    private readonly borrower: Borrower | undefined,
  ) {
    // The running or the next statement reports a lost connection. Without a listener, it would end the process.
    client.on("error", ignore);
    const query = (...values: Parameters<PoolClient["query"]>) =>
      // After an error in one branch of `Promise.all`, the others go on. They must not write outside the transaction.
      this.#state === "open"
        ? client.query(...values)
        : Promise.reject(new Error("the transaction of `once` has ended"));
    this.tx = new Proxy(client, {
      get(target, name) {
        if (name === "query") return query;
        return name === "release" ? ignore : Reflect.get(target, name);
      },
    });
  }

  readonly query: Query = (text, values) => this.tx.query(text, values);

  readonly beginWith: Query = async (text, values) => {
    this.#state = "open";
    return [await this.client.query(`BEGIN; ${this.#withLiterals(text, values)}`)].flat()[1];
  };

  readonly commitWith: Query = async (text, values) => {
    this.#state = "ending";
    const answers = await this.client.query(`${this.#withLiterals(text, values)}; COMMIT`);
    this.#release({ destroy: false });
    return [answers].flat()[0];
  };

  get isBehindPooler(): boolean {
    return leadsToPooler(this.client);
  }

  abort(): boolean {
    this.cut();
    return true;
  }

  /** Between two statements, `pg` would wait for the server to close its end. */
  cut(): void {
    if (this.#state === "released") return;
    this.#release({ destroy: true });
    this.client.connection?.stream.destroy();
  }

  async end(command: "COMMIT" | "ROLLBACK"): Promise<void> {
    if (this.#state === "open" || this.#state === "ending") {
      this.#state = "ending";
      const answer = (await this.client.query(command)) as Answer;
      if (answer.command !== command) throw new Error("a statement has failed, so the transaction was rolled back");
    }
    this.#release({ destroy: false });
  }

  /** A query with several statements can have no parameters. */
  #withLiterals(text: string, values: string[]): string {
    return text.replace(/\$(\d+)/g, (_, number) => this.client.escapeLiteral(values[number - 1] as string));
  }

  #release({ destroy }: { destroy: boolean }): void {
    if (this.#state === "released") return;
    this.#state = "released";
    this.client.release(destroy);
    this.client.off("error", ignore);
    this.borrower?.onReturned();
  }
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

/**
 * Recognizes a pool that nobody has changed, and which so treats all its callers alike. A subclass, a wrapper, a tracer
 * or a listener of `acquire` may look at the caller's async context, and choose a transaction, a tenant or a span by it.
 */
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
