// The settings that a worker takes from its database, where `queen.use_defaults` has chosen them.

import type { AnyJob } from "../job.js";
import { Retry } from "../retry.js";

/** What applies where the program has chosen nothing. Times are seconds. */
export interface Defaults {
  readonly retry?: Retry;
  readonly timeout?: number;
  readonly grace: number;
  readonly linkDelayedJobs?: boolean;
  readonly undoneCompletionFails?: boolean;
  readonly lostLeasesFailProbe?: boolean;
  readonly bigIntegersAsStrings?: boolean;
  readonly gatherEvents?: boolean;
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
  const { attempts, maxPause, ...others } = worker;
  const retry = new Retry({ attempts, maxPause: `${Number(maxPause)}s` });
  return { ...others, retry, description: `the defaults ${version}` };
}

export function retryOf(job: AnyJob, defaults: Defaults): Retry {
  return job.options.retry ? job.retry : (defaults.retry ?? job.retry);
}

export function timeoutOf(job: AnyJob, defaults: Defaults): number | undefined {
  return job.options.timeout === null ? undefined : (job.timeoutSeconds ?? defaults.timeout);
}
