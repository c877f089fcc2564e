"""Keeps children ready for a worker, which takes a job only when one of them is idle."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .._common.log import Throttle, logger
from .._worker.stalls import REPEAT_INTERVAL
from .channel import Greeting
from .process import PROGRAM_EXIT_TIME, Process

# All in seconds.
START_TIME = 300.0
EXIT_TIME = 5.0
FIRST_START_PAUSE = 1.0
MAX_START_PAUSE = 30.0


@dataclass(frozen=True)
class Options:
    """What the command has chosen for the children of each worker."""

    processes: int
    max_memory: int | None
    folder: str | None
    environment: Mapping[str, str] = field(repr=False)


class Children:
    """`changed` is set when one becomes ready. `receive` gets the messages of those that have started."""

    def __init__(
        self, options: Options, greeting: Greeting, changed: asyncio.Event, receive: Callable[..., None]
    ) -> None:
        self._options, self._greeting, self._changed, self._pass_on = options, greeting, changed, receive
        self._all: set[Process] = set()
        self._starting: set[Process] = set()
        self.idle: list[Process] = []
        self._wanted = 1
        self.start_error: str | None = None
        self._pause = 0.0
        self._is_paused = self._is_closed = False
        self._are_gone = asyncio.Event()
        self._throttle = Throttle(REPEAT_INTERVAL)
        self._start_missing()

    def take(self) -> Process | None:
        """Return an idle child. If it is the last, double their number."""
        while self.idle and self.idle[-1].has_exited:
            self.idle.pop()
        child = self.idle.pop() if self.idle else None
        if not self.start_error:
            self._pause = 0.0
        if not self.idle and not self._starting and self._wanted < self._options.processes:
            self._wanted = min(max(self._wanted, 2 * len(self._all)), self._options.processes)
            self._start_missing()
        return child

    def put_back(self, child: Process, megabytes: float) -> None:
        """Let a child have another job, unless it has grown too large."""
        if self._is_too_large(megabytes):
            logger.info("process %d is replaced, because its %.0f MB exceed --max-memory", child.pid, megabytes)
            self.retire(child)
        elif self._is_closed:
            self.retire(child)
        else:
            child.clear_timer()
            self.idle.append(child)

    def retire(self, child: Process) -> None:
        """Let a child exit normally, so that it sends what it has buffered."""
        child.channel.send("exit")
        child.set_timer(EXIT_TIME, child.kill)

    def close(self) -> None:
        """End the children that have no job, and start no more."""
        self._is_closed = True
        for child in self._starting:
            child.kill()
        while self.idle:
            self.retire(self.idle.pop())

    async def wait_closed(self) -> None:
        """Wait for the end of all children, unless the kernel cannot end one."""
        if self._all:
            asyncio.get_running_loop().call_later(EXIT_TIME + PROGRAM_EXIT_TIME, self._are_gone.set)
            await self._are_gone.wait()

    def _is_too_large(self, megabytes: float) -> bool:
        return self._options.max_memory is not None and megabytes > self._options.max_memory

    def _start_missing(self) -> None:
        while len(self._all) < self._wanted and not (self._is_paused or self._is_closed):
            if self.start_error and self._starting:
                return
            try:
                child = Process(self._options.folder, self._options.environment, self._receive)
            except (OSError, RuntimeError) as error:
                self._note_failed_start(str(error))
                return
            self._all.add(child)
            self._starting.add(child)
            child.channel.send("greeting", self._greeting)
            child.set_timer(START_TIME, partial(self._give_up, child))

    def _give_up(self, child: Process) -> None:
        self._starting.remove(child)
        self._note_failed_start(f"the last one was not ready after {START_TIME:g} s")
        child.kill()

    def _note_failed_start(self, error: str) -> None:
        self.start_error = error
        self._pause_starts()

    def _pause_starts(self) -> None:
        def resume() -> None:
            self._is_paused = False
            self._start_missing()

        if not self._is_paused:
            self._is_paused = True
            self._pause = min(max(FIRST_START_PAUSE, 2 * self._pause), MAX_START_PAUSE)
            asyncio.get_running_loop().call_later(self._pause, resume)

    def _receive(self, child: Process, kind: str, *values: Any) -> None:
        if kind == "ready":
            self._note_ready(child, *values)
            return
        if kind == "dead":
            self._note_death(child)
        self._pass_on(child, kind, *values)

    def _note_ready(self, child: Process, megabytes: float) -> None:
        if child not in self._starting:
            return
        if self._is_too_large(megabytes) and self._throttle.allows("memory"):
            text = "a new process already has %.0f MB, so it is replaced after each job. Raise --max-memory above that"
            logger.warning(text, megabytes)
        self._starting.remove(child)
        self.start_error = None
        self.put_back(child, megabytes=0)
        self._start_missing()
        self._changed.set()

    def _note_death(self, child: Process) -> None:
        self._all.remove(child)
        if child in self.idle:
            self.idle.remove(child)
            logger.warning("the idle process %d %s", child.pid, child.cause_of_death)
            self._pause_starts()
        elif child in self._starting and not self._is_closed:
            self._note_failed_start(f"the last one {child.cause_of_death}")
        self._starting.discard(child)
        self._start_missing()
        if self._is_closed and not self._all:
            self._are_gone.set()
