"""A job that was lost with its worker may kill this process, too. While such a suspect runs, no other job starts.

Otherwise the same jobs would be lost with it again and again, and become dead letters like it.
"""

SUSPECT_LOSSES = 2
SUSPECT_TIME = 5.0

LAST_SAFE_LOSSES = 7
"""Workers set `maxDeliveries` to at least this many more than their attempts, so the next loss may be the last."""

MAX_DOUBLINGS = 18
"""That is 15 days, which the timers of all libraries can count."""


def count_losses(deliveries: int, failures: int) -> int:
    """Return how many of the earlier deliveries have ended without a result."""
    return deliveries - 1 - failures


def time_alone(losses: int, timeout: float | None) -> float:
    """Return the seconds for which a job with at least `SUSPECT_LOSSES` runs alone, unless it is settled sooner."""
    doubled = SUSPECT_TIME * (1 << min(losses - SUSPECT_LOSSES, MAX_DOUBLINGS))
    if timeout is None:
        return doubled
    return max(SUSPECT_TIME, timeout if losses >= LAST_SAFE_LOSSES else min(doubled, timeout))
