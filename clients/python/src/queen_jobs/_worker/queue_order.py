"""The order in which a worker asks its queues."""

from collections.abc import Sequence


class QueueOrder:
    """Ranked queues come first. Of the others, the one that has started the fewest jobs is next."""

    def __init__(self, queues: Sequence[str], ranked: Sequence[str], turn: int) -> None:
        """`turn` is the number of jobs that another queue may start before an empty one is asked again."""
        self._ranked = [queue for queue in queues if queue in ranked]
        self._started = {queue: 0 for queue in queues if queue not in ranked}
        self._turn = turn

    def order(self) -> list[str]:
        """Return all queues, the next one first."""
        return self._ranked + sorted(self._started, key=self._started.__getitem__)

    def record(self, queue: str, *, asked: int, got: int) -> None:
        """Note what a queue has delivered."""
        if queue not in self._started:
            return
        if got < asked:
            # So it saves up no turns while it is empty, and a busy worker makes about one empty pop for each full one.
            self._started[queue] = max(self._started.values()) + self._turn
        else:
            self._started[queue] += got
