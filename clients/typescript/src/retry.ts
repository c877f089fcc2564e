import { count, type Duration, knownOptions, seconds } from "./input.js";

/** The default pauses are 1, 2, 4, 8 seconds and so on, at most 5 minutes. */
export interface RetryOptions {
  /** Including the first one. Default: 5. */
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
  readonly #first: number;
  readonly #factor: number;
  readonly #most: number;
  readonly #jitter: number;

  constructor(options: RetryOptions) {
    knownOptions("`retry`", options, ["attempts", "firstPause", "factor", "maxPause", "jitter"], "{ attempts: 10 }");
    const { attempts = 5, firstPause = "1s", factor = 2, maxPause, jitter = 0.2 } = options;
    if (!(Number.isFinite(factor) && factor >= 1)) throw new TypeError("`retry.factor` must be a number from 1");
    if (!(Number.isFinite(jitter) && jitter >= 0 && jitter <= 1)) {
      throw new TypeError("`retry.jitter` must be a number from 0 to 1");
    }
    this.attempts = count("retry.attempts", attempts);
    this.#first = seconds("retry.firstPause", firstPause);
    this.#most = maxPause === undefined ? Math.max(300, this.#first) : seconds("retry.maxPause", maxPause);
    this.#factor = factor;
    this.#jitter = jitter;
  }

  /** Returns the seconds after an attempt, which counts from 1. */
  pause(attempt: number): number {
    // 0 times Infinity is NaN.
    const pause = Math.min(this.#first * this.#factor ** (attempt - 1) || 0, this.#most);
    return Math.min(pause * (1 + this.#jitter * (Math.random() * 2 - 1)), this.#most);
  }
}
