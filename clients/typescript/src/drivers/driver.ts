// What the library needs from a driver or an ORM. It imports none of them, and recognizes their objects by their members.

/** Runs a statement with the parameters `$1`, `$2` and so on, and returns its rows as objects. */
export type Query = (text: string, values: string[]) => PromiseLike<unknown>;

/** A connection that `once` has taken for a transaction. */
export interface Session {
  /** What the handler gets. */
  readonly tx: unknown;
  readonly query: Query;
  /** If present, the transaction is not open yet. Sends BEGIN and a statement, with the values in its text. */
  readonly beginWith?: Query;
  /** Sends a statement and COMMIT in the same way. */
  readonly commitWith?: Query;
  readonly isBehindPooler: boolean;
  /**
   * Undoes the transaction while its handler still runs, and returns the connection to the pool if the handler then cannot
   * reach it. Returns whether the driver is known to survive it if the server ends the session.
   */
  abort(): boolean;
  /** Closes a silent connection, so that its pool replaces it. Not all ORMs allow that. */
  cut(): void;
}

/** What a transaction function calls inside its transaction. A driver that the library does not know needs `query`. */
export type Transactional<Tx> = (tx: Tx, query?: Query) => Promise<void>;

/** The worker's own `pg`, which a producer must not import. */
export type PgClasses = Record<"Pool" | "Client", { prototype: object }>;

/** The worker's side of a transaction. */
export interface Borrower {
  readonly pg: PgClasses;
  /** Is called when the pool has its connection back, which may be before the handler ends. */
  onReturned(): void;
}

export interface PoolView {
  /** The same for all ORMs on one pool. */
  readonly identity: object;
  size(): number | undefined;
  /** Counts the requests that wait for a connection. */
  waiting?(): number | undefined;
}

export interface Transactions {
  /** Commits if `action` resolves. Otherwise it rolls back, and rejects. */
  run(action: (session: Session) => Promise<void>, borrower?: Borrower): Promise<void>;
  /** Whether a function of the user opens them, which may do so wrongly. */
  readonly needsCheck?: boolean;
}

export type TransactionFunction = (run: Transactional<unknown>) => PromiseLike<unknown>;

// biome-ignore lint/suspicious/noExplicitAny: an object of the user's driver, whose types the library cannot import.
export type Foreign = any;

/** Each method returns nothing, or false, for the objects of other drivers. */
export interface Driver {
  /** Whether its instances are functions. */
  readonly isCallable?: true;
  queryOf(database: Foreign): Query | undefined;
  /** Returns a function if the driver begins and ends transactions by itself. */
  transactionsOf(pool: Foreign): Transactions | TransactionFunction | undefined;
  /** Recognizes a connection or a transaction, as opposed to a pool. */
  isOneConnection(source: Foreign): boolean;
  /** Is needed if the plain statement SAVEPOINT does not work. */
  savepointsOf?(tx: Foreign): TransactionFunction | undefined;
  /** Returns the object and its method that all statements of a transaction pass. */
  senderOf?(tx: Foreign): [owner: object, method: string] | undefined;
  /** Is needed if a transaction cannot ask the server for its status after its end. */
  hasEnded?(tx: Foreign): boolean | undefined;
  poolOf(source: Foreign, pg: PgClasses): PoolView | Promise<PoolView | undefined> | undefined;
  /** Returns the client of `pg` below a transaction, or its promise, if a pool would replace it. */
  clientOf?(tx: Foreign, pg: PgClasses): Foreign;
  /** Recognizes a transaction that sends no statement once its callback has rejected. */
  refusesLateStatements?(tx: Foreign): boolean;
  /** Recognizes the error of a pool that has had no free connection in time. */
  isPoolTimeout?(error: Foreign, code: string | undefined): boolean;
}

export function hasMethods(given: Foreign, ...names: string[]): boolean {
  return names.every((name) => typeof given[name] === "function");
}

/** Replaces a method only for the synchronous part of `action`, so that no other task meets the replacement. */
export function withMethod<T>(owner: object, name: string, method: (...values: Foreign[]) => unknown, action: () => T): T {
  const own = Object.getOwnPropertyDescriptor(owner, name);
  Reflect.defineProperty(owner, name, { value: method, configurable: true, writable: true });
  try {
    return action();
  } finally {
    if (own) Reflect.defineProperty(owner, name, own);
    else Reflect.deleteProperty(owner, name);
  }
}
