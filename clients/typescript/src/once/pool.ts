// What `once` has borrowed from each pool. All handlers, workers and ORMs of the process share a pool's record.

import pg from "pg";
import { shared } from "../common/shared.js";
import { now } from "../common/waiting.js";
import { askDrivers } from "../drivers/database.js";
import type { PoolView } from "../drivers/driver.js";

/** The seconds after which a job without a connection is given back, unless it waits behind live handlers. */
export const CONNECTION_TIMEOUT = 30;

/** The same for a job whose connections are refused, while its worker has a shortage. */
const IMPATIENT_TIMEOUT = 0.7;

/** The seconds for which a failure counts as the pool's state. A job that is given back fails again within them. */
const FAILURE_MEMORY = 60;

/** A state that lasts for fewer seconds is no stall. */
export const STALL_TIME = 10;

export const NO_ANSWER = "it has handed out none in time";

/** `queued` has not asked the pool yet. `ended` still holds its connection, although its attempt is over. */
type BorrowerState = "queued" | "asking" | "live" | "ended" | "returned";

/** One transaction's claim to a connection. */
export interface Borrower {
  state: BorrowerState;
  /** When its job began to wait. */
  readonly since: number;
  /** If present, the borrower must not ask the pool before this resolves. */
  turn?: Promise<void>;
}

/** What `stalls` needs to know about a pool. The README of the shared vectors explains the fields. */
export interface PoolFacts {
  readonly size: number | undefined;
  readonly limit: number | undefined;
  readonly holders: number;
  readonly endedHolders: number;
  readonly waitingJobs: number;
  readonly idle: number;
  readonly doOthersWait: boolean | undefined;
  readonly wasExhausted: boolean;
  readonly failure: string | undefined;
}

/** Returns how many connections the handlers may hold. One stays free, so that they can also read through the pool. */
function limitOf(size = Infinity): number {
  return Math.max(1, size - 1);
}

export class Pool {
  /** All but the queued ones. */
  readonly #borrowers = new Set<Borrower>();
  readonly #queue = new Map<Borrower, () => void>();
  #changedAt = -Infinity;
  #servedAt = -Infinity;
  #exhaustedAt = -Infinity;
  #othersWaitSince: number | undefined;
  #failure: { at: number; error: string | undefined } | undefined;

  constructor(private readonly view?: PoolView) {}

  get size(): number | undefined {
    return Number(this.view?.size()) || undefined;
  }

  get isInUse(): boolean {
    return this.#borrowers.size > 0 || now() < Math.max(this.#changedAt, this.#failure?.at ?? -Infinity) + FAILURE_MEMORY;
  }

  count(state: BorrowerState): number {
    return [...this.#borrowers].filter((borrower) => borrower.state === state).length;
  }

  borrow(since: number): Borrower {
    const mustQueue = this.#queue.size > 0 || !this.#hasRoom();
    const borrower: Borrower = { state: mustQueue ? "queued" : "asking", since };
    if (mustQueue) borrower.turn = new Promise((resolve) => this.#queue.set(borrower, resolve));
    else this.#borrowers.add(borrower);
    return borrower;
  }

  move(borrower: Borrower, state: "live" | "ended" | "returned"): void {
    if (borrower.state === "returned" || borrower.state === state) return;
    if (state === "live" || borrower.state === "live" || borrower.state === "ended") {
      this.#changedAt = now();
      // Behind functions, this connection may have another source than the refused one.
      if (this.view || !this.#failure?.error) this.#failure = undefined;
    }
    pools.live += Number(state === "live") - Number(borrower.state === "live");
    borrower.state = state;
    if (state !== "returned") return;
    this.#queue.delete(borrower);
    this.#borrowers.delete(borrower);
    for (const [next, admit] of this.#queue) {
      if (!this.#hasRoom()) break;
      this.#queue.delete(next);
      this.#borrowers.add(next);
      next.state = "asking";
      admit();
    }
  }

  /** Returns whether a job has waited too long while no live handler had a connection. */
  isWaitInVain(since: number): boolean {
    // A function may hide any pool.
    const live = this.view ? this.count("live") + pools.hidden.count("live") : pools.live;
    if (live > 0) this.#servedAt = now();
    return now() > Math.max(since, this.#servedAt, this.#changedAt) + CONNECTION_TIMEOUT;
  }

  /** Notes a job that is given back. It has no `error` if the pool was only silent or full. */
  noteFailure(error: string | undefined): void {
    this.#failure = { at: now(), error };
  }

  noteTimeoutInHandler(): void {
    const held = this.count("live") + this.count("ended");
    const isFull = this.size ? held >= limitOf(this.size) : this.count("asking") > 0;
    if (isFull) this.#exhaustedAt = now();
  }

  /** Must be called regularly, because the pool shows only who waits now. */
  sample() {
    const time = now();
    const asking = [...this.#borrowers].filter(({ state }) => state === "asking");
    const waiting = this.view?.waiting?.();
    const [live, ended] = [this.count("live"), this.count("ended")];
    // With fewer waiters than holders, some handler is at work, and will free a connection.
    const neededWaiters = Math.max(1, live);
    this.#othersWaitSince = (waiting ?? 0) >= asking.length + neededWaiters ? (this.#othersWaitSince ?? time) : undefined;
    return {
      size: this.size,
      live,
      ended,
      unchangedFor: time - this.#changedAt,
      jobsWaitFor: asking.reduce((longest, { since }) => Math.max(longest, time - since), 0),
      othersWaitFor: waiting === undefined ? undefined : time - (this.#othersWaitSince ?? time),
      hasHandlerTimedOut: time < this.#exhaustedAt + FAILURE_MEMORY,
      failure: this.#failure && time < this.#failure.at + FAILURE_MEMORY ? this.#failure : undefined,
    };
  }

  #hasRoom(): boolean {
    return this.#borrowers.size < limitOf(this.size);
  }
}

export function factsOf(pool: Pool): PoolFacts {
  const { size, live, ended, unchangedFor, jobsWaitFor, othersWaitFor, hasHandlerTimedOut, failure } = pool.sample();
  return {
    size,
    limit: size && limitOf(size),
    holders: live + ended,
    endedHolders: ended,
    waitingJobs: jobsWaitFor >= STALL_TIME ? pool.count("asking") : 0,
    idle: unchangedFor,
    doOthersWait: othersWaitFor === undefined ? undefined : othersWaitFor >= STALL_TIME,
    wasExhausted: hasHandlerTimedOut,
    failure: failure && (failure.error || NO_ANSWER),
  };
}

const pools = shared("once-pool-records", () => ({
  bySource: new WeakMap<object, Promise<Pool>>(),
  byIdentity: new WeakMap<object, Pool>(),
  /** Stands for all pools that the library cannot see. */
  hidden: new Pool(),
  live: 0,
}));

export function poolOf(source: object): Promise<Pool> {
  if (!pools.bySource.has(source)) pools.bySource.set(source, findPool(source));
  return pools.bySource.get(source) as Promise<Pool>;
}

async function findPool(source: object): Promise<Pool> {
  const view = await askDrivers((driver) => driver.poolOf(source, pg));
  if (!view) return pools.hidden;
  if (!pools.byIdentity.has(view.identity)) pools.byIdentity.set(view.identity, new Pool(view));
  return pools.byIdentity.get(view.identity) as Pool;
}

/** The seconds before a full pool is asked again, and the bounds of the growing pause after an error. */
const FIRST_PAUSE = 0.05;
const MAX_PAUSE = 2;

/** A pool of unknown size is taken to have at most so many stale connections. */
const USUAL_SIZE = 10;

/** A job's wait for a working connection, over several requests to the pool. */
export class Wait {
  readonly since = now();
  /** The last error, other than the timeout of a full pool. */
  error: string | undefined;
  hasWarned = false;
  #failingSince = Infinity;
  #staleConnections = 0;
  #pauses = 0;

  constructor(readonly pool: Pool) {}

  get isInVain(): boolean {
    return this.pool.isWaitInVain(this.since);
  }

  /** Returns the seconds before the next request, or nothing if the job must be given back. */
  pauseAfter(kind: "full" | "stale" | "refused", error: string, { isImpatient = false }): number | undefined {
    if (kind !== "full") this.error = error;
    this.#failingSince = kind === "full" ? Infinity : Math.min(this.#failingSince, now());
    const timeout = isImpatient ? IMPATIENT_TIMEOUT : CONNECTION_TIMEOUT;
    if (this.isInVain || now() > this.#failingSince + timeout) return undefined;
    if (kind === "full") return FIRST_PAUSE;
    if (kind === "stale" && this.#staleConnections++ < (this.pool.size ?? USUAL_SIZE)) return 0;
    return Math.min(FIRST_PAUSE * 2 ** this.#pauses++, MAX_PAUSE);
  }
}
