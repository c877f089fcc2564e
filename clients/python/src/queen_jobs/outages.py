"""Keeps a backlog of batches whole while their handler's target is down.

A failed batch is split, to find its bad event. If more batches fail before any event has ended, an outage is the
likelier cause, so they come again whole. Now and then another one is split, because the single events may have gone
to other processes.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass

from .policy import COMPLETED_BY_FUNCTION, Settlement

FIRST_PAUSE = 1.0
MAX_PAUSE = 60.0
PAUSES_BETWEEN_SPLITS = 4


@dataclass(frozen=True)
class _Outage:
    pause: float
    split_at: float


class Outages:
    """Knows the handlers of a worker that have ended no event since their last failed batch."""

    def __init__(self) -> None:
        self._by_handler: dict[int, _Outage] = {}

    def judge(self, handler: Callable[..., object], settlement: Settlement, *, is_batch: bool) -> Settlement:
        """Return the result of a call, given what it would be for a single event."""
        if settlement.status == "completed" or settlement is COMPLETED_BY_FUNCTION or settlement.dead:
            self._by_handler.pop(id(handler), None)
        elif is_batch and settlement.status == "failed":
            outage = self._by_handler.get(id(handler))
            if outage and time.monotonic() < outage.split_at + PAUSES_BETWEEN_SPLITS * outage.pause:
                return Settlement("release", settlement.error, after=outage.pause, repeats_batch=True)
            pause = min(2 * outage.pause, MAX_PAUSE) if outage else FIRST_PAUSE
            self._by_handler[id(handler)] = _Outage(pause, time.monotonic())
        return settlement.for_batch() if is_batch else settlement
