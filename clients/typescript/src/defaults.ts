// The settings that a worker takes from its database, where `queen.use_defaults` has chosen them.

import type { AnyJob } from "./job.js";
import { Retry } from "./retry.js";

/** What applies where the program has chosen nothing. Times are seconds. */
export interface Defaults {
  readonly retry?: Retry;
  readonly timeout?: number;
  readonly grace: number;
  readonly linkDelayedJobs?: boolean;
}

export const ORIGINAL_DEFAULTS: Defaults = { grace: 30 };

/** Reads the member `worker` of `queen.defaults`. */
export function parseDefaults(json: string | null | undefined): Defaults {
  if (!json) return ORIGINAL_DEFAULTS;
  const { attempts, maxPause, timeout, grace, linkDelayedJobs } = JSON.parse(json);
  return { retry: new Retry({ attempts, maxPause: `${Number(maxPause)}s` }), timeout, grace, linkDelayedJobs };
}

export function retryOf(job: AnyJob, defaults: Defaults): Retry {
  return job.options.retry ? job.retry : (defaults.retry ?? job.retry);
}

export function timeoutOf(job: AnyJob, defaults: Defaults): number | undefined {
  return job.options.timeout === null ? undefined : (job.timeoutSeconds ?? defaults.timeout);
}
