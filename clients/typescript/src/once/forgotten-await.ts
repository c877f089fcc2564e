// Finds the statements that a handler of `once` has started, but not awaited.

import { isThenable } from "../common/input.js";
import { askDrivers } from "../drivers/database.js";

export const FORGOTTEN_AWAIT =
  "the handler has returned while a statement on `tx` was still running, so its work is rolled back. Put `await` " +
  "before each call that uses `tx`, and write `for … of` instead of `forEach(async …)`";

// Taken now, because the fake timers of a test may replace it.
// A producer may be bundled for a runtime without `process`.
const nextTick: (next: () => void) => unknown = globalThis.process?.nextTick ?? ((next: () => void) => setTimeout(next));

/** An ORM passes a statement through several promises before it sends it. */
export const afterReadyPromises = () => new Promise<void>((resolve) => nextTick(resolve));

/** Keeps the running calls of a method in `pending`, until the returned function is called. */
function watchCalls(owner: object, method: string, pending: Set<unknown>): () => void {
  // `owner` may be a proxy, whose method calls the one that is replaced here.
  const own = Object.getOwnPropertyDescriptor(owner, method);
  const send = own?.value ?? Object.getPrototypeOf(owner)[method];
  Reflect.set(owner, method, function (this: unknown, ...values: unknown[]) {
    const answer: unknown = send.apply(this, values);
    if (isThenable(answer)) {
      const forget = () => pending.delete(answer);
      pending.add(answer);
      answer.then(forget, forget);
    }
    return answer;
  });
  return () => (own ? Reflect.defineProperty(owner, method, own) : Reflect.deleteProperty(owner, method));
}

/** Calls a handler, and rejects if it leaves a statement running. */
export async function refuseForgottenAwait(tx: unknown, handle: () => unknown): Promise<unknown> {
  const sender = askDrivers((driver) => driver.senderOf?.(Object(tx)));
  if (!sender) return handle();
  const pending = new Set<unknown>();
  const stopWatching = watchCalls(...sender, pending);
  try {
    const value = await handle();
    await afterReadyPromises();
    if (pending.size === 0) return value;
    // After the rollback, the rest of a loop would write outside the transaction, or end in an unhandled rejection.
    while (pending.size > 0) {
      await Promise.allSettled(pending);
      await afterReadyPromises();
    }
    throw new Error(FORGOTTEN_AWAIT);
  } finally {
    stopWatching();
  }
}
