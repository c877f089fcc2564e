// Runs the transaction of a handler of `once` in a worker's attempt.

import type { Logger } from "../common/log.js";
import { aborted, sleep, Stopwatch } from "../common/waiting.js";
import { codeOf, fetchJson, fetchText } from "../drivers/database.js";
import type { Session, Transactions } from "../drivers/driver.js";
import { isPoolTimeout } from "../drivers/transactions.js";
import { LeaseLostError } from "../errors.js";
import { type Returned, returnedOf } from "../values/returned.js";
import type { Attempt } from "../worker/attempt-context.js";
import type { Connection } from "../worker/connection/connection.js";
import type { Held } from "../worker/leases.js";
import { type Marks, marksOf } from "../worker/message.js";
import { explainAborted, summary } from "../worker/settlement.js";
import type { OnceCall } from "./handler.js";
import { OnceOutcome } from "./outcome.js";
import { BEGIN, type Begun, CURRENT_TRANSACTION, FINISH } from "./statements.js";
import { type Step, Watchdog } from "./watchdog.js";

/** The schema or the function is missing, or a router refuses it. */
const UNSUPPORTED = ["3F000", "42883", "0A000"];

/** The SQLSTATE of a refused statement, as opposed to the code of a lost connection. */
const REFUSAL = /^(?!08|57P|E)[\dA-Z]{5}$/;

/** The seconds before a pool without a free connection is asked again. */
const POOL_RETRY_PAUSE = 0.05;

const NO_OWN_TRANSACTION =
  "the function given to `once` must open a transaction on a connection of its own for each call; use a pool";

/** The ends of the running transactions that functions of the user have opened, by their ids. */
const openTransactions = new WeakMap<Connection, Map<string, Promise<unknown>>>();

/** The sources that have given one connection to two handlers. Their next ROLLBACK could hit another handler. */
const unsafeSources = new WeakSet<Transactions>();

export class OnceRun {
  readonly outcome: OnceOutcome;
  /** For each message of the delivery, whether the handler has got it. */
  #isNew: boolean[] = [];
  /** Measures the wait for a connection, which is no part of the attempt's time limit. */
  readonly waiting = new Stopwatch();
  readonly #marks: Marks;
  readonly #stopped: Promise<void>;
  #value: unknown;

  constructor(
    private readonly held: Held,
    private readonly context: Attempt,
    private readonly connection: Connection,
    private readonly logger: Logger,
  ) {
    this.outcome = new OnceOutcome(held, context, connection, logger);
    this.#marks = marksOf(held.message, context);
    this.#stopped = aborted(context.stopping);
  }

  get newIds(): string[] {
    return this.#marks.ids.filter((_, index) => this.#isNew[index]);
  }

  async run(call: OnceCall): Promise<unknown> {
    const { control } = this.held;
    if (control.isInsideOnce || control.isCompleted || control.hasCommitted) {
      throw new TypeError("an attempt can run only one handler of `once`, because that completes its job");
    }
    control.isInsideOnce = true;
    control.onComplete?.();
    try {
      while (!control.hasCommitted) await this.#transact(call).catch((error) => this.outcome.recover(error));
      return this.#value;
    } catch (error) {
      control.undoCompletion();
      throw error;
    } finally {
      control.isInsideOnce = false;
    }
  }

  /** Runs one transaction. Returns without a commit if the pool has had no connection for it. */
  async #transact(call: OnceCall): Promise<void> {
    const { stopping } = this.context;
    const { waiting } = this;
    this.#reset();
    stopping.throwIfAborted();
    if (unsafeSources.has(call.transactions)) throw new TypeError(NO_OWN_TRANSACTION);
    const isFirstWait = waiting.seconds === 0;
    waiting.start();
    const watchdog = new Watchdog(this.connection, this.logger);
    let lent: Session | undefined;
    const ended: Promise<void> = call.transactions.run(async (session) => {
      stopping.throwIfAborted();
      waiting.stop();
      lent = session;
      let returned: Returned | undefined;
      try {
        watchdog.enter("beginning");
        await this.#begin(session);
        watchdog.names = [this.outcome.transaction as string, this.outcome.server];
        watchdog.enter("working");
        if (call.transactions.needsCheck) await this.#checkOwnership(session, call.transactions, ended);
        returned = await this.#handle(session, call);
        await this.held.control.beforeComplete?.();
      } finally {
        watchdog.enter("ending");
      }
      await this.#finish(session, returned);
    });
    const givenUp = watchdog.silence.then((step) => {
      void watchdog.freeLocks();
      // A function of the user may go on after it has returned the connection to its pool.
      this.#giveUp(step, step === "ending" && call.transactions.needsCheck ? undefined : lent);
    });
    try {
      await Promise.race([ended, givenUp, this.#stopped]);
      if (waiting.isRunning) stopping.throwIfAborted();
      await Promise.race([ended, givenUp]);
      this.held.control.state = "committed";
    } catch (error) {
      if (this.held.control.ending.reason) void watchdog.freeLocks();
      if (!waiting.isRunning || !isPoolTimeout(error)) throw error;
      if (isFirstWait) this.logger.warn(`job ${this.context.id} goes on waiting for a connection: ${summary(error)}`);
      await sleep(POOL_RETRY_PAUSE, stopping);
    } finally {
      waiting.stop();
      watchdog.enter("done");
    }
  }

  /** After a silent commit, the attempt asks whether it has succeeded. Before it, the job is given back. */
  #giveUp(step: Step, session: Session | undefined): never {
    const cause = "its connection to the database has gone silent";
    this.logger.warn(`job ${this.context.id} is interrupted: ${cause}`);
    session?.cut();
    this.outcome.mayHaveSentCommit ||= this.held.control.isCompleted;
    if (step === "ending") throw new Error(`the transaction has not ended: ${cause}`);
    this.held.control.end(new LeaseLostError(`the job is interrupted: ${cause}`));
    throw this.held.control.ending.reason;
  }

  #reset(): void {
    this.outcome.transaction = undefined;
    this.outcome.mayHaveSentCommit = false;
    this.#value = undefined;
    this.held.control.undoCompletion();
  }

  async #begin({ query, beginWith = query }: Session): Promise<void> {
    // A transaction function may try again by itself.
    this.#reset();
    const { consumer, ids } = this.#marks;
    try {
      const values = [consumer, `{${ids}}`, this.context.group];
      const [begun, server] = await fetchJson<Begun>(beginWith, BEGIN, values);
      this.outcome.transaction = begun.transaction;
      this.outcome.server = server;
      this.#isNew = begun.isNew;
    } catch (cause) {
      if (!UNSUPPORTED.includes(codeOf(cause) ?? "")) throw cause;
      const need = "`once` needs queen 0.5 or later (ALTER EXTENSION queen UPDATE)";
      throw new Error(`${need}, and connections to the database of the queue, without a router`, { cause });
    }
  }

  /** Makes sure that a transaction is open, and that no other handler of the worker uses it. */
  async #checkOwnership({ query }: Session, source: Transactions, ended: Promise<void>): Promise<void> {
    const id = this.outcome.transaction as string;
    // If the transaction is not this handler's, its commit says nothing about the handler.
    this.outcome.transaction = undefined;
    const open = openTransactions.get(this.connection) ?? new Map<string, Promise<unknown>>();
    openTransactions.set(this.connection, open);
    if (open.has(id)) {
      unsafeSources.add(source);
      // The rollback must not undo a part of the other handler's work.
      await open.get(id);
      throw new TypeError(NO_OWN_TRANSACTION);
    }
    const forget = () => open.delete(id);
    open.set(id, ended.then(forget, forget));
    if ((await fetchText(query, CURRENT_TRANSACTION, [])) !== id) throw new TypeError(NO_OWN_TRANSACTION);
    this.outcome.transaction = id;
  }

  /** Calls the handler for what is new, and returns the result to store. */
  async #handle(session: Session, { payload, handle }: OnceCall): Promise<Returned | undefined> {
    const { control } = this.held;
    const { id, name, queue, signal } = this.context;
    signal.throwIfAborted();
    if (!this.#isNew.includes(true)) {
      this.logger.info(`job ${id} (${name.slice(0, 255)} in ${queue}) is skipped: it was done before`);
      return undefined;
    }
    // A handler that hangs must not keep its locks from the next attempt.
    const abort = () => session.abort();
    signal.addEventListener("abort", abort);
    try {
      this.#value = await handle(this.#isNew.length > 1 ? this.#newEventsOf(payload) : payload, session.tx, session.query);
    } finally {
      signal.removeEventListener("abort", abort);
    }
    if (control.keepsResult) control.returned ??= returnedOf(this.#value);
    return control.returned;
  }

  #newEventsOf(events: unknown): unknown[] {
    if (!Array.isArray(events) || events.length !== this.#isNew.length) {
      throw new TypeError("`once` needs the whole batch, because it completes all its events");
    }
    if (!this.#isNew.includes(false)) return events;
    for (const id of this.#marks.ids.filter((_, index) => !this.#isNew[index])) {
      this.logger.info(`event ${id} in ${this.context.queue} is skipped: it was done before`);
    }
    this.context.narrowBatch(this.#isNew);
    return events.filter((_, index) => this.#isNew[index]);
  }

  async #finish({ query, commitWith }: Session, returned: Returned | undefined): Promise<void> {
    const { control, message, leaseSize } = this.held;
    const { partitionId, transactionId, leaseId } = message;
    const { consumer } = this.#marks;
    this.context.signal.throwIfAborted();
    const acks = returned || leaseSize > 1 ? JSON.stringify([{ partitionId, transactionId, leaseId, ...returned }]) : "";
    const newIds = `{${this.newIds}}`;
    // The lease of a batch also holds the ignored events between its own.
    const messages = 1 + (message.event?.others.length ?? 0);
    const transaction = this.outcome.transaction as string;
    const values = [transaction, consumer, newIds, this.context.group, leaseId, `${messages}`, acks];
    // A result or a transaction id must not become a part of the statement's text, which servers log.
    const send = commitWith && !acks ? commitWith : query;
    // From here on, a renewal would wait for this transaction, and then take the completion for a lost lease.
    control.complete();
    try {
      await fetchText(send, FINISH, values);
      this.outcome.mayHaveSentCommit = true;
    } catch (error) {
      this.outcome.mayHaveSentCommit = send === commitWith && !REFUSAL.test(codeOf(error) ?? "");
      throw explainAborted(error);
    }
  }
}
