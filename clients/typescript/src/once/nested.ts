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
  /** The last call that has joined it, while that waits or runs. */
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

/** The transactions that the running code has joined. It costs nothing until a program nests handlers. */
const joined = shared("once-joined", () => {
  const hooks = globalThis.process?.getBuiltinModule?.("node:async_hooks");
  return { storage: hooks && new hooks.AsyncLocalStorage<Surrounding[]>() };
}).storage;

/** Runs a handler in a savepoint. Concurrent calls take turns, because one's rollback would undo the other's work. */
export async function joinTransaction(outer: Surrounding, handle: (session: Session) => unknown): Promise<unknown> {
  const callers = joined?.getStore() ?? [];
  // It would wait for its own caller.
  if (outer.inner && (!joined || callers.includes(outer))) {
    throw new TypeError("await each call of an inner handler of `once`, and pass it the context of its direct caller");
  }
  let value: unknown;
  const run = async () =>
    savepointsOf(outer.tx, outer.query).run(async (session) => {
      value = await (joined ? joined.run([...callers, outer], handle, session) : handle(session));
    });
  const own = outer.inner ? outer.inner.then(run, run) : run();
  outer.inner = own;
  try {
    await own;
    return value;
  } catch (error) {
    throw explainAborted(error);
  } finally {
    if (outer.inner === own) outer.inner = undefined;
  }
}
