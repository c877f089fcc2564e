import { count, type Duration, knownOptions, seconds } from "./common/input.js";

const DEFAULT_ATTEMPTS = 13;
const DEFAULT_MAX_PAUSE_SECONDS = 3600;

/** The default pauses are 1, 2, 4, 8 seconds and so on, at most an hour or `firstPause`, whichever is longer. */
export interface RetryOptions {
  /** Including the first one. Default: 13, whose pauses add up to about an hour. */
  attempts?: number | undefined;
  firstPause?: Duration | undefined;
  /** Each pause is so many times as long as the one before. */
  factor?: number | undefined;
  maxPause?: Duration | undefined;
  /** Each pause varies by up to this share, so that jobs that failed together are not tried again together. Default: 0.2. */
  jitter?: number | undefined;
}

export class Retry {
  readonly attempts: number;
  /** @internal A private member would keep the types of the two builds apart. */
  readonly pauses: { first: number; factor: number; most: number; jitter: number };

  constructor(options: RetryOptions) {
    knownOptions("`retry`", options, ["attempts", "firstPause", "factor", "maxPause", "jitter"], "{ attempts: 10 }");
    const { attempts = DEFAULT_ATTEMPTS, firstPause = "1s", factor = 2, maxPause, jitter = 0.2 } = options;
    if (!(Number.isFinite(factor) && factor >= 1)) throw new TypeError("`retry.factor` must be a number from 1");
    if (!(Number.isFinite(jitter) && jitter >= 0 && jitter <= 1)) {
      throw new TypeError("`retry.jitter` must be a number from 0 to 1");
    }
    this.attempts = count("retry.attempts", attempts);
    const first = seconds("retry.firstPause", firstPause);
    const most = maxPause === undefined ? Math.max(DEFAULT_MAX_PAUSE_SECONDS, first) : seconds("retry.maxPause", maxPause);
    this.pauses = { first, factor, most, jitter };
  }

  /** Returns the seconds after an attempt, which counts from 1. */
  pause(attempt: number): number {
    const { first, factor, most, jitter } = this.pauses;
    // 0 times Infinity is NaN.
    const pause = Math.min(first * factor ** (attempt - 1) || 0, most);
    return Math.min(pause * (1 + jitter * (Math.random() * 2 - 1)), most);
  }
}
