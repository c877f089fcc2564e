// The settings that a worker takes from its database, where `queen.use_defaults` has chosen them.

import type { AnyJob } from "../job.js";
import { Retry, type RetryOptions } from "../retry.js";

/** What applies where the program has chosen nothing. Times are seconds. */
export interface Defaults {
  readonly retry?: Retry;
  /** With `retriesInherit`, the retries of the jobs that have their own, completed from `retry`. */
  readonly inheritedRetries?: WeakMap<AnyJob, Retry>;
  readonly timeout?: number;
  readonly grace: number;
  readonly linkDelayedJobs?: boolean;
  readonly undoneCompletionFails?: boolean;
  readonly lostLeasesFailProbe?: boolean;
  readonly bigIntegersAsStrings?: boolean;
  readonly timeoutsHoldKeys?: boolean;
  readonly rebuildsRefuseGaps?: boolean;
  readonly onceLeavesConnection?: boolean;
  readonly stallsFailProbe?: boolean;
  readonly gatherEvents?: boolean;
  readonly logKeys?: boolean;
  /** Names them in the log. */
  readonly description: string;
}

export const ORIGINAL_DEFAULTS: Defaults = {
  grace: 30,
  description:
    "the original defaults, because this database has chosen none. queen.use_defaults chooses the recommended ones",
};

export const UNREADABLE_DEFAULTS: Defaults = {
  ...ORIGINAL_DEFAULTS,
  description: "the original defaults, because it cannot call queen.defaults",
};

/** Reads the result of `queen.defaults`. */
export function parseDefaults(json: string | null | undefined): Defaults {
  if (!json) return ORIGINAL_DEFAULTS;
  const { version, worker } = JSON.parse(json);
  const { attempts, maxPause, retriesInherit, ...others } = worker;
  const retry = new Retry({ attempts, maxPause: `${Number(maxPause)}s` });
  const inheritedRetries = retriesInherit ? new WeakMap() : undefined;
  return { ...others, retry, inheritedRetries, description: `the defaults ${version}` };
}

export function retryOf(job: AnyJob, { retry, inheritedRetries }: Defaults): Retry {
  if (!job.options.retry) return retry ?? job.retry;
  if (!retry || !inheritedRetries) return job.retry;
  if (!inheritedRetries.has(job)) inheritedRetries.set(job, inherit(job.retry, job.options.retry, retry));
  return inheritedRetries.get(job) as Retry;
}

function inherit(own: Retry, given: RetryOptions, base: Retry): Retry {
  const { attempts } = given.attempts === undefined ? base : own;
  const { first, factor, jitter } = own.pauses;
  const most = given.maxPause === undefined ? Math.max(base.pauses.most, first) : own.pauses.most;
  return new Retry({ attempts, firstPause: `${first}s`, factor, maxPause: `${most}s`, jitter });
}

export function timeoutOf(job: AnyJob, defaults: Defaults): number | undefined {
  return job.options.timeout === null ? undefined : (job.timeoutSeconds ?? defaults.timeout);
}
