const MIN_ADDITIONS = 64;

/**
 * Says when to replace a Map or Set through which all jobs pass with a copy.
 *
 * Once V8 has moved such a collection to the old generation, the tables that it discards keep finished jobs alive until
 * a full garbage collection. A copy is young again, which more than halves the collector's time for each job.
 */
export class Turnover {
  #additions = 0;

  /** Returns whether a copy is due. On average, an addition then costs less than one copied entry. */
  noteAddition(size: number): boolean {
    this.#additions = this.#additions < size + MIN_ADDITIONS ? this.#additions + 1 : 0;
    return this.#additions === 0;
  }
}
