// Wraps a handler, so that its work commits together with the completion of its job or event.

import { isPlainFunction } from "../common/input.js";
import { shared } from "../common/shared.js";
import type { Context, RunningAttempt } from "../context.js";
import { askDrivers, fetchText } from "../drivers/database.js";
import type { Transactions } from "../drivers/driver.js";
import { type TransactionOf, transactionsOf, type TransactionSource } from "../drivers/transactions.js";
import { Fatal } from "../errors.js";
import { COMMITTED_EARLY, explainAborted } from "../worker/settlement.js";
import { refuseForgottenAwait } from "./forgotten-await.js";
import { ASSIGN_ID, STATUS } from "./statements.js";

/** A call of a handler that `once` has wrapped. */
export interface OnceCall {
  readonly transactions: Transactions;
  readonly payload: unknown;
  readonly handle: (payload: unknown, tx: unknown) => unknown;
}

export type RunOnce = (call: OnceCall) => Promise<unknown>;

/** The member of a context that is its `RunOnce`. It survives `{ ...context }`, and both builds find it. */
export const RUN_ONCE = Symbol.for("queen-jobs.run-once");

/** The results of `once`. */
export const onceHandlers = shared("once-handlers", () => new WeakSet<object>());

/**
 * Returns a handler for a job, an event or a batch whose work in `tx` is committed exactly once. It takes a transaction
 * from `source`, skips what was done before, calls `handler`, stores its result, completes the job and commits. An
 * error, a deferral, a timeout or a lost lease rolls everything back. The handler must not end `tx` itself.
 */
export function once<
  Source extends TransactionSource,
  Payload = void,
  Result = unknown,
  Given extends Context = RunningAttempt,
>(
  source: Source,
  handler: (payload: Payload, tx: TransactionOf<Source>, context: Given) => Result | PromiseLike<Result>,
): (payload: Payload, context: Given) => Promise<Result> {
  const transactions = transactionsOf(source);
  if (handler === undefined && transactions.needsCheck) {
    throw new TypeError("the source of connections is missing: write `once(pool, handler)`");
  }
  if (!isPlainFunction(handler)) {
    throw new TypeError("`once` needs a function (payload, tx, context) that is no generator");
  }
  const wrapped = (payload: Payload, context: Given) => {
    // The context leads to the worker, so other wrappers may stand between the two.
    const run: RunOnce = Object(context)[RUN_ONCE] ?? runWithoutBroker;
    const handle = (part: unknown, tx: unknown) =>
      refuseForgottenAwait(tx, () => handler(part as Payload, tx as TransactionOf<Source>, context));
    return run({ transactions, payload, handle }) as Promise<Result>;
  };
  onceHandlers.add(wrapped);
  return wrapped;
}

/** Runs a handler in a transaction, for a test or a direct call. */
export async function runWithoutBroker({ transactions, payload, handle }: OnceCall): Promise<unknown> {
  let value: unknown;
  await transactions.run(async ({ tx, query, beginWith }) => {
    const id = await fetchText(beginWith ?? query, ASSIGN_ID, []);
    const status = () => fetchText(query, STATUS, [id]);
    try {
      value = await handle(payload, tx);
    } catch (cause) {
      if ((await status().catch(() => undefined)) !== "committed") throw cause;
      throw Object.assign(committedEarly(), { cause });
    }
    try {
      const hasEnded = askDrivers((driver) => driver.hasEnded?.(Object(tx)));
      if (hasEnded || (await status()) !== "in progress") throw committedEarly();
    } catch (error) {
      throw explainAborted(error);
    }
  });
  return value;
}

const committedEarly = () => new Fatal(COMMITTED_EARLY.error as string);
