// Timers and wake-ups of the worker's loops. All times are seconds.

/** A longer timer of Node.js would fire at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The pause after a failed statement. */
export const RETRY_PAUSE = 1;

/** Returns the time of a clock that never goes back. */
export function now(): number {
  return performance.now() / 1000;
}

export function after(seconds: number, action: () => void): NodeJS.Timeout {
  return setTimeout(action, Math.min(Math.max(1, Math.ceil(seconds * 1000)), MAX_TIMER_MS));
}

/** Sleeps, but not beyond the abort of the signal. Returns false if the signal has aborted. */
export function sleep(seconds: number, signal: AbortSignal): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve(!signal.aborted);
    };
    const timer = after(seconds, wake);
    signal.addEventListener("abort", wake);
  });
}

export function aborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
}

/** Waits until a promise is settled, at most for this time. Returns whether it is. */
export function within(seconds: number, promise: Promise<unknown>, { keepsProcessAlive = true } = {}): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = after(seconds, () => resolve(false));
    if (!keepsProcessAlive) timer.unref();
    const end = () => {
      clearTimeout(timer);
      resolve(true);
    };
    promise.then(end, end);
  });
}

/** Wakes loops once the event loop has nothing else to do, so that jobs that end together share a statement. */
export class Bell {
  #waiters: (() => void)[] = [];

  wait(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  ring(): void {
    if (this.#waiters.length > 0) for (const waiter of this.#waiters.splice(0)) setImmediate(waiter);
  }

  /** Waits until a condition is true, at most for this time. */
  async until(condition: () => boolean, seconds: number): Promise<void> {
    const end = now() + seconds;
    while (!condition() && now() < end) await within(end - now(), this.wait());
  }
}

/** Adds up the times between its starts and stops. */
export class Stopwatch {
  #before = 0;
  #startedAt: number | undefined;

  get isRunning(): boolean {
    return this.#startedAt !== undefined;
  }

  get seconds(): number {
    return this.#before + (this.#startedAt === undefined ? 0 : now() - this.#startedAt);
  }

  start(): void {
    this.#startedAt ??= now();
  }

  stop(): void {
    this.#before = this.seconds;
    this.#startedAt = undefined;
  }
}
