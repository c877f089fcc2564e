// A job that was lost with its worker may kill this process, too. While such a suspect runs, no other job starts.
// Otherwise the same jobs would be lost with it again and again, and become dead letters like it.

export const SUSPECT_LOSSES = 2;
const FIRST_TIME_ALONE = 5;

/** Workers set `maxDeliveries` to at least this many more than their attempts, so the next loss may be the last. */
const LAST_SAFE_LOSSES = 7;

/** That is 15 days, which the timers of all libraries can count. */
const MAX_DOUBLINGS = 18;

/** Returns how many of the earlier deliveries have ended without a result. */
export function countLosses(deliveries: number, failures: number): number {
  return deliveries - 1 - failures;
}

/** Returns the seconds for which a job with at least `SUSPECT_LOSSES` runs alone, unless it is settled sooner. */
export function timeAlone(losses: number, timeout: number | undefined): number {
  const doubled = FIRST_TIME_ALONE * 2 ** Math.min(losses - SUSPECT_LOSSES, MAX_DOUBLINGS);
  if (timeout === undefined) return doubled;
  return Math.max(FIRST_TIME_ALONE, losses >= LAST_SAFE_LOSSES ? timeout : Math.min(doubled, timeout));
}
