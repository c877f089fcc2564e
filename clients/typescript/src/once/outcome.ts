// Finds out what has become of the transaction of `once` after an error.

import { setTimeout as pause } from "node:timers/promises";
import type { Logger } from "../common/log.js";
import { now, sleep } from "../common/waiting.js";
import { codeOf } from "../drivers/error-codes.js";
import { LeaseLostError } from "../errors.js";
import type { Attempt } from "../worker/attempt-context.js";
import { type Connection, isLasting } from "../worker/connection/connection.js";
import type { Held } from "../worker/leases.js";
import { COMMITTED_EARLY, summary } from "../worker/settlement.js";
import { BRIEF_LOCK_TIMEOUT, RENEW } from "../worker/statements.js";
import { TRANSACTION_STATUS } from "./statements.js";

const OTHER_TRANSACTION = "QN032";
const LEASE_ENDED = "QN033";
const MARKED_MEANWHILE = "QN034";

/** How long the worker waits for a commit whose answer is lost, and its pause before it asks again, in seconds. */
const COMMIT_WAIT_TIME = 2;
const POLL_PAUSE = 0.05;
const OUTAGE_PAUSE = 0.25;

const LEASE_NOT_FOUND =
  "`once` cannot complete the job, although its lease lasts: its connection has another database or tenant than the " +
  "worker, the handler has settled or erased its own message, or an event of its batch was cancelled or erased";

export class OnceOutcome {
  transaction: string | undefined;
  server = "";
  mayHaveSentCommit = false;

  constructor(
    private readonly held: Held,
    private readonly context: Attempt,
    private readonly connection: Connection,
    private readonly logger: Logger,
  ) {}

  /** Asks about a handler that goes on after its timeout, and so does not reach `recover`. */
  async checkEarlyCommit(): Promise<void> {
    const { control } = this.held;
    if (control.isInsideOnce && !control.isCompleted && (await this.#isCommitted())) control.state = "committed_early";
  }

  /** Returns if the transaction has succeeded after all, or if another one should begin. */
  async recover(error: unknown): Promise<void> {
    const { control } = this.held;
    const code = control.isCompleted ? codeOf(error) : undefined;
    if (code === MARKED_MEANWHILE) return;
    if (code === LEASE_ENDED) {
      if (await this.#isLeased()) throw new Error(LEASE_NOT_FOUND);
      control.end(new LeaseLostError("the lease of the job has ended, so its transaction was rolled back"));
      throw control.ending.reason;
    }
    if (code !== OTHER_TRANSACTION && !(await this.#isCommitted())) throw error;
    control.state = this.mayHaveSentCommit ? "unconfirmed" : "committed_early";
    if (control.state === "committed_early") throw new Error(COMMITTED_EARLY.error, { cause: error });
    this.logger.info(`job ${this.context.id} is committed, although the answer was lost: ${summary(error)}`);
  }

  /** Asks with a renewal for a second, which changes no lease that lasts longer. */
  async #isLeased(): Promise<boolean> {
    const { leaseId, partitionId, offset } = this.held.message;
    const { rows } = await this.connection.fetch(RENEW, [[leaseId], 1], BRIEF_LOCK_TIMEOUT).catch(() => ({ rows: [] }));
    return rows.some(([, id, first, last]) => id === partitionId && Number(first) <= offset && offset <= Number(last));
  }

  /** If the worker cannot tell, it reports a failed attempt, which the broker refuses for a completed job. */
  async #isCommitted(): Promise<boolean> {
    if (this.transaction === undefined) return false;
    const names = [this.transaction, this.server];
    const end = now() + COMMIT_WAIT_TIME;
    do {
      const answer = await this.#fetchStatus(names).catch(() => undefined);
      const status = answer?.rows[0]?.[0];
      const mayChange = !answer || (status === "in progress" && this.mayHaveSentCommit);
      if (!mayChange) return status === "committed";
    } while (now() < end && (await sleep(POLL_PAUSE, this.context.signal)));
    return false;
  }

  /** Only this can show an early commit, so it waits for the end of an outage while the lease lasts. */
  async #fetchStatus(names: string[]): ReturnType<Connection["fetch"]> {
    while (true) {
      try {
        return await this.connection.fetch(TRANSACTION_STATUS, names);
      } catch (error) {
        const { reason } = this.held.control.ending;
        const isInterrupted = reason && reason.name !== "TimeoutError";
        if (isLasting(error) || this.mayHaveSentCommit || isInterrupted || now() >= this.held.expiresAt) throw error;
      }
      await pause(OUTAGE_PAUSE * 1000, undefined, { ref: false });
    }
  }
}
