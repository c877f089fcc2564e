"""Decides what follows a subscriber's pop that has left places free: see docs/internals/subscriber-loop.md."""

import asyncio
import time
from collections.abc import Sequence
from enum import Enum, auto

from .leases import Held

GATHER_TIME = 0.01
"""The longest pause with the default `gatherEvents`, in seconds."""

HANDLER_TIME = 0.001
"""Without that default, the seconds that a handler gets to end if its key has more events."""

MAX_STREAM_AGE = 0.1
"""Older events are a backlog, of which some limit lets only a few through. A pause would slow it down."""


class Next(Enum):
    """The statement after a pause."""

    POP = auto()
    WAIT = auto()


class Pace:
    """Saves the statement that waits for events, if more are about to come."""

    def __init__(self, changed: asyncio.Event, *, gathers_events: bool) -> None:
        self._changed, self._gathers_events = changed, gathers_events
        self._is_stream = False
        self._has_more = False
        self._after_handler: Next | None = None

    def begin_pop(self) -> None:
        """Forget the pop before."""
        self._is_stream = self._has_more = False
        self._after_handler = None

    def note_taken(self, taken: Sequence[Held]) -> None:
        """Note what a pop has returned."""
        leases = [held.context.events for held in taken if held.context.events]
        are_new = all(held.context.age < MAX_STREAM_AGE for held in taken)
        self._is_stream = self._gathers_events and are_new and sum(len(one.ids) for one in leases) > 1
        self._has_more = any(one.has_more for one in leases)

    def end_pause(self, following: Next) -> None:
        """Note the end of a handler whose key has more events."""
        if self._after_handler is not Next.POP:
            self._after_handler = following

    async def pause(self) -> Next:
        """Return at once unless more events are about to come."""
        if self._is_stream or self._has_more:
            # The new handlers begin before the next pop.
            await asyncio.sleep(0)
            end = time.monotonic() + (GATHER_TIME if self._gathers_events else HANDLER_TIME)
            while self._after_handler is None and (left := end - time.monotonic()) > 0:
                self._changed.clear()
                timer = asyncio.get_running_loop().call_later(left, self._changed.set)
                await self._changed.wait()
                timer.cancel()
        return self._after_handler or (Next.POP if self._is_stream else Next.WAIT)
