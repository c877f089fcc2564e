// The three hooks, which apply to all producers and workers of the process.

import { isThenable } from "./common/input.js";
import { shared } from "./common/shared.js";
import type { Context } from "./context.js";

/** A job that is about to be stored. */
export interface NewJob {
  readonly name: string;
  readonly queue: string;
  /** This job's own copy, which a hook may change. */
  readonly headers: Record<string, unknown>;
}

/** The context of the job's function. A message that is no job has an empty `name`. */
export interface AttemptContext extends Context {
  /** The worker's consumer group. */
  readonly group: string;
}

export type Outcome = "done" | "retry" | "deferred" | "dead" | "given_back";

export interface EndedAttempt {
  readonly context: AttemptContext;
  readonly outcome: Outcome;
  /** In seconds. */
  readonly duration: number;
  /** The seconds from storing the job to this attempt, including earlier attempts and their pauses. */
  readonly waited: number;
  /** What the function has thrown, or why it was not called. */
  readonly error: unknown;
}

export type BeforeEnqueue = (job: NewJob) => void;
export type AroundAttempt = (context: AttemptContext, run: () => Promise<void>) => unknown;
export type AfterAttempt = (attempt: EndedAttempt) => unknown;

interface Hooks {
  before: readonly BeforeEnqueue[];
  around: readonly AroundAttempt[];
  after: readonly AfterAttempt[];
}

/** A list is replaced and never changed, so that a running attempt keeps its hooks. */
export const hooks = shared<Hooks>("hooks", () => ({ before: [], around: [], after: [] }));

/** What an integration can learn about a `NewJob`. */
export interface Sending {
  readonly isDelayed: boolean;
  /** Gets the job's id when its statement has ended, or the error. */
  onEnd?: (id: string | undefined, error?: unknown) => void;
}

export const sendings = shared("sendings", () => new WeakMap<NewJob, Sending>());

/** An integration keeps the statements of workers out of its traces with this. */
export const ownStatements = shared<{ wrap?: (<T>(run: () => T) => T) | undefined }>("own-statements", () => ({}));

/** Integrations hear of an error after a job's commit through these. No retry and no dead letter would show it. */
export const afterCommitListeners = shared("after-commit", () => new Set<(context: AttemptContext, error: unknown) => void>());

function register<Kind extends keyof Hooks>(kind: Kind, hook: Hooks[Kind][number]): () => void {
  if (typeof hook !== "function") throw new TypeError("a hook must be a function");
  const lists: Record<Kind, readonly unknown[]> = hooks;
  lists[kind] = [...lists[kind], hook];
  return () => {
    lists[kind] = lists[kind].filter((other) => other !== hook);
  };
}

/**
 * Calls `hook` for each job that the process enqueues, but not for schedules. It must be synchronous. If it throws,
 * `enqueue` does, before any statement. Returns a function that removes the hook.
 */
export function beforeEnqueue(hook: BeforeEnqueue): () => void {
  return register("before", hook);
}

/**
 * Wraps the functions of all jobs in a worker; the first hook is the outermost. It must call `run`, which rejects with
 * the function's error. A hook can replace that error, but not hide it. Returns a function that removes the hook.
 */
export function aroundAttempt(hook: AroundAttempt): () => void {
  return register("around", hook);
}

/**
 * Calls `hook` after each attempt, also if the job's function was not called. The worker does not wait for it, and
 * only logs its errors. Returns a function that removes the hook.
 */
export function afterAttempt(hook: AfterAttempt): () => void {
  return register("after", hook);
}

export function callBeforeEnqueue(job: NewJob): void {
  for (const hook of hooks.before) {
    if (isThenable(hook(job))) {
      throw new TypeError("a hook of `beforeEnqueue` must not be async, because `enqueue` cannot wait for it");
    }
  }
}

export async function callAround(
  [hook, ...inner]: readonly AroundAttempt[],
  context: AttemptContext,
  run: () => Promise<void>,
): Promise<void> {
  if (!hook) return run();
  let running: Promise<void> | undefined;
  await hook(context, () => {
    running ??= callAround(inner, context, run);
    // The hook may ignore the promise.
    running.catch(() => {});
    return running;
  });
  if (!running) throw new Error("a hook of `aroundAttempt` has not called `run`, so the job has not run");
  return running;
}

const integrations = shared("integrations", () => new Map<string, () => void>());

/** Registers the hooks of an integration instead of those that it has. Returns a function that removes them. */
export function integrate(name: string, removers: (() => void)[]): () => void {
  const remove = () => {
    for (const removeHook of removers) removeHook();
  };
  integrations.get(name)?.();
  integrations.set(name, remove);
  return remove;
}
