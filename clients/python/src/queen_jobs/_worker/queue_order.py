"""The order in which a worker asks its queues."""

import math
from collections.abc import Sequence
from time import monotonic

MIN_EMPTY_TIME = 0.1
EMPTY_TIME_PER_QUEUE = 0.01
"""A queue that was found empty comes last for at most so many seconds, however long the jobs of the others take."""

ROUND_TRIPS_PER_QUEUE = 5
"""With a distant database it comes last for longer, so that empty pops add at most a fifth to the worker's time."""


class QueueOrder:
    """Ranked queues come first. Of the others, the one that has started the fewest jobs is next."""

    def __init__(self, queues: Sequence[str], ranked: Sequence[str], turn: int) -> None:
        """With quick jobs, a worker makes one empty pop for each `turn` jobs of a busy queue."""
        self._ranked = [queue for queue in queues if queue in ranked]
        self._started = {queue: 0 for queue in queues if queue not in ranked}
        self._turn = turn
        self._level = 0
        """The count from which the last queue has delivered. The next begins no lower, so none saves up turns."""
        self._emptied: dict[str, tuple[int, float, int]] = {}
        """The level, the clock and the number of empty queues at the pop that has emptied a queue."""
        self._clock = 0.0
        """It stands during empty pops. Otherwise slow ones would make each other due in every round."""
        self._noted_at = monotonic()
        self._round_trip = math.inf
        """The time of the fastest pop, so a slow moment delays no queue."""

    def order(self) -> list[str]:
        """Return all queues, the next one first."""
        self._clock += self._take_elapsed()
        per_queue = max(EMPTY_TIME_PER_QUEUE, ROUND_TRIPS_PER_QUEUE * self._round_trip)
        empty = {
            queue
            for queue, (level, clock, empty_queues) in self._emptied.items()
            if self._level < level + empty_queues * self._turn
            and self._clock < clock + max(MIN_EMPTY_TIME, empty_queues * per_queue)
        }
        return self._ranked + sorted(self._started, key=lambda queue: (queue in empty, self._started[queue]))

    def record(self, queue: str, *, asked: int, got: int) -> None:
        """Note what a queue has delivered."""
        if queue not in self._started:
            return
        elapsed = self._take_elapsed()
        self._round_trip = min(self._round_trip, elapsed)
        if got:
            self._clock += elapsed
            self._level = max(self._level, self._started[queue])
            self._started[queue] = self._level + got
        self._emptied.pop(queue, None)
        if got < asked:
            self._emptied[queue] = (self._level, self._clock, len(self._emptied) + 1)
        if len(self._emptied) == len(self._started):
            # No queue has had to wait for another, so none pays later for the jobs that it has started.
            self._started = dict.fromkeys(self._started, self._level)

    def _take_elapsed(self) -> float:
        before = self._noted_at
        self._noted_at = monotonic()
        return self._noted_at - before
