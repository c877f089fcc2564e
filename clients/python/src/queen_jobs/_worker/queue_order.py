"""Which queues a worker pops, and in which order: see "Turns among queues" in docs/internals/worker.md."""

from collections.abc import Collection, Sequence

CHECK_INTERVAL = 0.02
"""How often a busy worker asks `wait_any` about its empty queues, in seconds."""

MIN_EMPTY_TIME = 0.1
EMPTY_TIME_PER_QUEUE = 0.01
"""Without an answer, each empty queue costs a pop, so the next check comes only after so many seconds."""

FULL_ROUND_INTERVAL = 300.0
"""How often all queues get a pop, in seconds, because only a pop creates a missing queue or group."""

MIN_FULL_ROUND_GAP = 1.0
FULL_ROUND_GAP_PER_QUEUE = 0.2
"""A worker that may have missed a drop pops all queues sooner, but only once in so many seconds."""


class QueueOrder:
    """Ranked queues come first. Of the others, the one that has started the fewest jobs is next."""

    def __init__(self, queues: Sequence[str], ranked: Sequence[str], now: float) -> None:
        self._queues = queues
        self._ranked = dict.fromkeys(queue for queue in queues if queue in ranked)
        self._started = {queue: 0 for queue in queues if queue not in ranked}
        self._level = 0
        """The count from which the last queue has delivered. The next begins no lower, so none saves up turns."""
        self._empty: set[str] = set()
        """The queues whose last pop has left slots free, and that `wait_any` has not named since."""
        self._active_until: dict[str, float] = {}
        """Until then, a queue that has delivered is checked in each round: an acknowledgment may free its next job."""
        self._has_answer = False
        """Whether `wait_any` has been asked since the last round."""
        self._check_at = now
        self.full_round_at = now + FULL_ROUND_INTERVAL
        """When all queues get a pop. A wait must end then."""
        self._last_full_round = now
        self._gap = max(MIN_FULL_ROUND_GAP, len(queues) * FULL_ROUND_GAP_PER_QUEUE)
        self._busy_since: float | None = None
        """Since when the worker has passed over empty queues without a wait or a full round."""
        self._named: set[str] = set()
        """The queues that the last wait has named, until their next pop."""
        self._is_ending = False
        """Whether `confirm_end` has asked for a full round, and nothing has hinted at work since."""

    def to_check(self, now: float) -> list[str]:
        """Return the queues about which to ask `wait_any` before the next round."""
        if self._busy_since is None and self._empty and not self._has_answer:
            self._busy_since = now
        if now >= self.full_round_at or (self._busy_since is not None and now >= self._busy_since + self._gap):
            self._forget_empty(now)
        if not self._empty or now >= self._check_at:
            return [queue for queue in self._queues if queue in self._empty]
        if self._has_answer:
            return []
        active = {queue for queue, until in self._active_until.items() if now < until and queue in self._empty}
        if not active and next(iter(self._ranked), None) not in self._empty:
            return []
        return [queue for queue in self._queues if queue in self._empty and (queue in active or queue in self._ranked)]

    def note_check(self, asked: Collection[str], ready: Collection[str] | None, now: float) -> None:
        """Note the answer about the queues of `to_check`. It is `None` after a failure."""
        if len(asked) == len(self._empty):
            pause = max(MIN_EMPTY_TIME, len(asked) * EMPTY_TIME_PER_QUEUE) if ready is None else CHECK_INTERVAL
            self._check_at = now + pause
        self._empty.difference_update(asked if ready is None else ready)
        self._has_answer = True

    def note_wait(self, ready: Collection[str], now: float) -> None:
        """Note the queues that a wait has named. After a timeout or a failure, all get a pop."""
        if not ready:
            self._forget_empty(now)
        self._empty.difference_update(ready)
        self._named = set(ready)
        self._busy_since = None
        self._check_at = now + CHECK_INTERVAL
        self._has_answer = True

    def begin_round(self) -> list[str]:
        """Return the queues to pop, until the worker has no more room."""
        # Only a new answer lets a worker pass over a ranked queue.
        order = [queue for queue in self._ranked if not (self._has_answer and queue in self._empty)]
        order += sorted((queue for queue in self._started if queue not in self._empty), key=self._started.__getitem__)
        while order and order[-1] in self._empty:
            order.pop()
        self._has_answer = False
        return order

    def record(self, queue: str, *, asked: int, got: int, now: float) -> None:
        """Note what a queue has delivered."""
        if len(self._queues) == 1:
            self._forget_empty(now)
            return
        if got or queue in self._named:
            self._is_ending = False
        if not got and queue in self._named:
            # Either another worker was faster, or the queue was dropped, and maybe others after it.
            self.full_round_at = min(self.full_round_at, self._last_full_round + self._gap)
        self._named.discard(queue)
        if got:
            self._active_until[queue] = now + CHECK_INTERVAL
        if got and queue in self._started:
            self._level = max(self._level, self._started[queue])
            self._started[queue] = self._level + got
        if got >= asked:
            self._empty.discard(queue)
            return
        self._empty.add(queue)
        if self._empty.issuperset(self._started):
            # No queue has had to wait for another, so none pays later for the jobs that it has started.
            self._started = dict.fromkeys(self._started, self._level)

    def confirm_end(self, now: float) -> bool:
        """Return whether a worker without work may end. A full round comes first: `has_work` needs the group."""
        if self._is_ending or len(self._queues) == 1:
            return True
        self._is_ending = True
        self.full_round_at = now
        return False

    def _forget_empty(self, now: float) -> None:
        self._empty.clear()
        self._named.clear()
        self._busy_since = None
        self._last_full_round = now
        self.full_round_at = now + FULL_ROUND_INTERVAL
