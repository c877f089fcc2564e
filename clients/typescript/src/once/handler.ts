// Wraps a handler, so that its work commits together with the completion of its job or event.

import { isPlainFunction } from "../common/input.js";
import { shared } from "../common/shared.js";
import type { Context, RunningAttempt } from "../context.js";
import { askDrivers, fetchText } from "../drivers/database.js";
import type { Query, Transactions } from "../drivers/driver.js";
import { type TransactionOf, transactionsOf, type TransactionSource } from "../drivers/transactions.js";
import { Fatal } from "../errors.js";
import { COMMITTED_EARLY, explainAborted } from "../worker/settlement.js";
import { refuseForgottenAwait } from "./forgotten-await.js";
import { joinTransaction, surround, surroundings } from "./nested.js";
import { ASSIGN_ID, STATUS } from "./statements.js";

/** A call of a handler that `once` has wrapped. */
export interface OnceCall {
  readonly source: object;
  readonly transactions: Transactions;
  readonly payload: unknown;
  readonly handle: (payload: unknown, tx: unknown, query?: Query) => unknown;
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
 *
 * If another handler of the same `source` calls it with its context, it runs in a savepoint of that transaction.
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
    const handleWith = (given: Given) => (part: unknown, tx: unknown, query?: Query) =>
      refuseForgottenAwait(tx, () =>
        surround(Object(given)[RUN_ONCE], { source, tx, query }, () =>
          handler(part as Payload, tx as TransactionOf<Source>, given),
        ),
      );
    const outer = surroundings.get(run);
    if (outer?.source === source) {
      const handleInner = handleWith(innerContext(context, run));
      return joinTransaction(outer, ({ tx, query }) => handleInner(payload, tx, query)) as Promise<Result>;
    }
    const handle = handleWith(context);
    return run({ source, transactions, payload, handle }) as Promise<Result>;
  };
  onceHandlers.add(wrapped);
  return wrapped;
}

/** A `RunOnce` of its own tells the calls of an inner handler from concurrent calls of the outer one. */
function innerContext<Given extends Context>(context: Given, run: RunOnce): Given {
  const own: RunOnce = (call) => run(call);
  return new Proxy(context, { get: (target, name) => (name === RUN_ONCE ? own : Reflect.get(target, name)) });
}

/** Runs a handler in a transaction, for a test or a direct call. */
export async function runWithoutBroker({ transactions, payload, handle }: OnceCall): Promise<unknown> {
  let value: unknown;
  await transactions.run(async ({ tx, query, beginWith }) => {
    const id = await fetchText(beginWith ?? query, ASSIGN_ID, []);
    const status = () => fetchText(query, STATUS, [id]);
    try {
      value = await handle(payload, tx, query);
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
