"""The jobs that a worker takes beyond its free slots: see "Prefetch" in docs/internals/worker.md.

All times are seconds.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

T = TypeVar("T")

WINDOW = 0.01
"""A pop takes as many further jobs as its queue has both started and completed in this time."""

MAX_PREFETCH = 1000

MAX_WAIT = 0.05
"""A prefetched job starts within this time of its pop's answer, or is given back."""

MAX_SETTLE_DELAY = 0.01
"""While prefetched jobs wait, completions gather for this time, so that many share a statement."""

UNSETTLED_PREFETCHES = 4
"""So many times the last prefetch may be unsettled, because several pops share a commit."""

_RANKS = {"__URGENT__": -1, "__LOW__": 1}


def in_turns(jobs: list[T], partitions: list[str], free_slots: int) -> list[T]:
    """Return a pop's prefetched jobs, so that their partitions take turns. Each job in a free slot has had a turn.

    Otherwise one key would lose all that are given back.
    """
    counts = dict.fromkeys(partitions, 0)
    if len(counts) in (1, len(jobs)):
        return jobs[free_slots:]
    places = []
    for index, partition in enumerate(partitions):
        places.append((_RANKS.get(partition, 0), counts[partition], index))
        counts[partition] += 1
    return [jobs[index] for _, _, index in sorted(places[free_slots:])]


class Prefetch(Generic[T]):
    """Counts the quick jobs of each queue, and keeps the prefetched ones."""

    def __init__(self) -> None:
        self._starts: defaultdict[str, deque[float]] = defaultdict(lambda: deque(maxlen=MAX_PREFETCH))
        self.waiting: deque[T] = deque()
        self._wait_ends_at = 0.0
        self.extra_unsettled = 0
        """How many more jobs than usual may be unsettled."""

    def note_done(self, queue: str, started_at: float) -> None:
        """Note a job that is completed."""
        self._starts[queue].append(started_at)

    def count(self, queue: str, now: float) -> int:
        """Return the prefetch that the next pop of a queue asks for."""
        starts = self._starts[queue] = deque([at for at in self._starts[queue] if at > now - WINDOW], MAX_PREFETCH)
        return len(starts)

    def keep(self, jobs: Iterable[T], now: float) -> None:
        """Keep the jobs of a pop that have found no free slot."""
        self.waiting = deque(jobs)
        self._wait_ends_at = now + MAX_WAIT
        self.extra_unsettled = UNSETTLED_PREFETCHES * len(self.waiting)

    def next(self, now: float) -> T | None:
        """Return the job to start next, unless the wait is over. A timer would be late if a job blocks the loop."""
        return self.waiting.popleft() if self.waiting and now <= self._wait_ends_at else None

    def take(self, is_chosen: Callable[[T], bool]) -> list[T]:
        """Return some of the jobs to give back. The others keep their order."""
        chosen: list[T] = []
        jobs, self.waiting = self.waiting, deque()
        for job in jobs:
            (chosen if is_chosen(job) else self.waiting).append(job)
        return chosen

    def take_rest(self) -> list[T]:
        """Return the jobs to give back."""
        if rest := list(self.waiting):
            self.waiting.clear()
            self.extra_unsettled = 0
        return rest
