// Gives each job a scope of its own in Sentry, and reports its final failure.

import { afterAttempt, afterCommitListeners, aroundAttempt, type AttemptContext, integrate } from "./hooks.js";

interface Description {
  fingerprint: string[];
  tags: Record<string, string>;
  contexts: { queen: Record<string, unknown> };
}

interface Scope {
  setTags(tags: Record<string, string>): unknown;
  setContext(name: string, context: Record<string, unknown>): unknown;
  clearBreadcrumbs(): unknown;
}

/** What the library uses of `@sentry/node`, or of a package on top of it, such as `@sentry/nestjs`. */
export interface SentrySdk {
  withIsolationScope<T>(callback: (scope: Scope) => T): T;
  captureException(error: unknown, description?: Description): unknown;
  getActiveSpan?(): unknown;
  startNewTrace?<T>(callback: () => T): T;
}

function describe({ name, queue, id, attempt }: AttemptContext): Description {
  // Without the name, Sentry would drop the same error of another job type as a duplicate.
  return {
    fingerprint: ["{{ default }}", name],
    tags: { "queen.job": name, "queen.queue": queue },
    contexts: { queen: { id, attempt } },
  };
}

/**
 * Runs each attempt in an isolation scope of its own, and reports each dead letter that a worker makes as one event.
 * It also reports an error after the commit of a job. Returns a function that turns this off.
 */
export function enableSentry(sentry: SentrySdk): () => void {
  if (typeof sentry?.withIsolationScope !== "function" || typeof sentry.captureException !== "function") {
    throw new TypeError('`enableSentry` needs the SDK of version 8 or later: import * as Sentry from "@sentry/node"');
  }
  const isolated = new WeakSet<AttemptContext>();
  const isolate = (context: AttemptContext, action: () => unknown) =>
    sentry.withIsolationScope((scope) => {
      isolated.add(context);
      // The scope is a copy of the worker's, whose breadcrumbs are about other jobs.
      scope.clearBreadcrumbs();
      const { tags, contexts } = describe(context);
      scope.setTags(tags);
      scope.setContext("queen", contexts.queen);
      return sentry.startNewTrace && !sentry.getActiveSpan?.() ? sentry.startNewTrace(action) : action();
    });
  const report = (context: AttemptContext, error: unknown) => {
    // This runs in the scope of the function, if that was called.
    if (isolated.has(context)) sentry.captureException(error, describe(context));
    else isolate(context, () => sentry.captureException(error, describe(context)));
  };
  afterCommitListeners.add(report);
  return integrate("sentry", [
    aroundAttempt(isolate),
    afterAttempt(({ context, outcome, error }) => outcome === "dead" && report(context, error)),
    () => afterCommitListeners.delete(report),
  ]);
}
