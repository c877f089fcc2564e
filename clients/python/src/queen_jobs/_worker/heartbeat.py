"""Tells the broker that a worker is alive, and which leases it holds."""

import asyncio
import itertools
import json
import os
import socket
from collections.abc import Callable
from contextlib import suppress

import psycopg

from .._attempt.leases import Leases
from .._broker.connection import explain
from .._broker.statements import REPORT
from .._common.log import logger
from .blocked_keys import BlockedKeys
from .settings import WorkerSettings

LIBRARY = "python 0.10.0"

PERIOD = 10.0
"""The time between two reports, in seconds."""

LAST_REPORT_TIME = 2.0
"""How long a stopping worker waits for its last report, in seconds."""

_numbers: dict[int, "itertools.count[int]"] = {}
"""Counts the workers by process id, so that a forked process begins anew."""


def new_name() -> str:
    """Return the name of a worker that starts."""
    number = next(_numbers.setdefault(os.getpid(), itertools.count(1)))
    return f"{socket.gethostname()} {os.getpid()}{f'/{number}' if number > 1 else ''}"


class Heartbeat:
    """One task makes all reports, so that none can overtake the last one."""

    def __init__(
        self, worker: WorkerSettings, name: str, leases: Leases, stuck: Callable[[], int], blocked_keys: BlockedKeys
    ) -> None:
        self._blocked_keys = blocked_keys
        self._worker, self._name, self._leases, self._stuck = worker, name, leases, stuck
        self._is_stopped, self._is_done = asyncio.Event(), asyncio.Event()
        self._has_warned = False
        self.on_answer: Callable[[], None] = lambda: None
        self.stall_reason: Callable[[], str | None] = lambda: None

    async def run(self) -> None:
        """Report until `stop` is called."""
        while not self._is_stopped.is_set():
            await self._report(is_stopped=False)
            await _wait(self._is_stopped, PERIOD)
        await self._report(is_stopped=True)
        self._is_done.set()

    async def stop(self) -> None:
        """Report that the worker has stopped."""
        self._is_stopped.set()
        await _wait(self._is_done, LAST_REPORT_TIME)

    async def _report(self, *, is_stopped: bool) -> None:
        worker = self._worker
        leases = list({str(held.message.lease_id) for held in self._leases.held.values()})
        details = {"library": LIBRARY, "concurrency": worker.concurrency, "leases": leases, "stopped": is_stopped}
        details |= {"jobTypes": worker.job_types, "stuck": self._stuck()}
        if reason := self.stall_reason():
            details["stallReason"] = reason
        if worker.reads_events:
            details["subscriber"] = json.loads(worker.queue_settings[worker.queues[0]])
        arguments = {"name": self._name, "group": worker.group, "queues": worker.queues, "details": json.dumps(details)}
        try:
            await self._leases.connection.fetch(REPORT, arguments)
            self.on_answer()
            if not self._is_stopped.is_set():
                await self._blocked_keys.log_changes(self._leases.connection)
        except psycopg.Error as error:
            if not self._has_warned:
                logger.warning("cannot report this worker, so the console may not list it: %s", explain(error))
            self._has_warned = True


async def _wait(event: asyncio.Event, limit: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(limit):
            await event.wait()
