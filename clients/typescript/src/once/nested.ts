// Lets a handler of `once` join the transaction of the handler that calls it. The context links the two, because an
// `AsyncLocalStorage` would slow down all promises of the process, and a producer may run without Node.js.

import { shared } from "../common/shared.js";
import type { Query, Session } from "../drivers/driver.js";
import { savepointsOf } from "../drivers/transactions.js";
import { explainAborted } from "../worker/settlement.js";
import { afterReadyPromises, FORGOTTEN_AWAIT } from "./forgotten-await.js";

/** The transaction of a running handler. */
interface Surrounding {
  readonly source: unknown;
  readonly tx: unknown;
  readonly query: Query | undefined;
  /** The call that has joined it, while that runs. */
  inner?: Promise<void> | undefined;
}

/** By the `RunOnce` of the handler's context. */
export const surroundings = shared("once-surroundings", () => new WeakMap<object, Surrounding>());

/** Calls a handler whose transaction others can join. A context that the program has built has no `key`. */
export async function surround(key: object | undefined, own: Surrounding, handle: () => unknown): Promise<unknown> {
  if (!key || surroundings.has(key)) return handle();
  surroundings.set(key, own);
  try {
    const value = await handle();
    if (own.inner) throw new Error(FORGOTTEN_AWAIT);
    return value;
  } finally {
    // After the rollback, an inner handler would write outside the transaction.
    while (own.inner) {
      await own.inner.catch(() => {});
      await afterReadyPromises();
    }
    surroundings.delete(key);
  }
}

/** Runs a handler in a savepoint. */
export async function joinTransaction(outer: Surrounding, handle: (session: Session) => unknown): Promise<unknown> {
  // The rollback to one savepoint would undo the work of the other call.
  if (outer.inner) {
    throw new TypeError(
      "handlers of `once` that share a transaction cannot run concurrently; await each call, and pass it the context " +
        "of its direct caller",
    );
  }
  let value: unknown;
  try {
    outer.inner = savepointsOf(outer.tx, outer.query).run(async (session) => {
      value = await handle(session);
    });
    await outer.inner;
    return value;
  } catch (error) {
    throw explainAborted(error);
  } finally {
    outer.inner = undefined;
  }
}
