"""Notices that the connection of a handler under `once` has gone silent. The worker would renew its lease for ever.

A statement or a commit may take any time, so they have no deadline. The server is asked instead: once a commit is slow,
or after the worker's own connection was silent.
"""

import asyncio
import threading
import time
from contextlib import suppress
from enum import Enum, auto

import psycopg

from .._common.log import logger
from .._drivers.base import Transaction
from .._worker.connection import WorkerConnection, is_lasting
from .._worker.leases import Held
from .statements import END_SILENT_SESSION, SESSION_STATE

CHECK_INTERVAL = 2.0

ANSWER_TIMEOUT = 10.0
"""The seconds for a step that waits for no lock."""

POOL_TIMEOUT = 30.0
POOL_SUSPECT_TIME = 600.0
"""For `POOL_SUSPECT_TIME` seconds after a silence, a pool may hang in its check of an old connection. A job then waits
only for `POOL_TIMEOUT` seconds before it is given back."""


class Step(Enum):
    """What `once` waits for. `ENDING` is a commit, or the return of the connection to its source."""

    CONNECTING = auto()
    BEGINNING = auto()
    WORKING = auto()
    ROLLING_BACK = auto()
    ENDING = auto()
    DONE = auto()


class Watched:
    """A context manager around each transaction of an attempt, which may run in a thread."""

    def __init__(self, held: Held, watchdog: "Watchdog") -> None:
        self.held, self._watchdog = held, watchdog
        self.lock = threading.Lock()
        """Keeps the step from changing while the watchdog acts on it."""
        self.step = Step.DONE
        self.heard_at = 0.0
        self.transaction: Transaction | None = None
        self.names: dict[str, str] = {}
        """The arguments `id` and `server` for statements about the transaction."""
        self.is_cut = False

    def enter(self, step: Step) -> None:
        """Note that the step before has ended."""
        with self.lock:
            self.step, self.heard_at = step, time.monotonic()

    def __enter__(self) -> None:
        """Begin to watch."""
        self.transaction, self.names = None, {}
        self.enter(Step.CONNECTING)
        self._watchdog.running.add(self)

    def __exit__(self, *_: object) -> None:
        """Stop watching. A driver may have closed the connection of a cancelled statement."""
        self.enter(Step.DONE)
        self._watchdog.running.discard(self)
        if self.names and (self.held.is_task_cancelled or time.monotonic() > self.held.overdue_at):
            self._watchdog.abandoned.append(self.names)


class Watchdog:
    """Watches the transactions of one worker."""

    def __init__(self, connection: WorkerConnection) -> None:
        self._connection = connection
        self.running: set[Watched] = set()
        self.abandoned: list[dict[str, str]] = []
        """The transactions whose rollback may not have reached the server."""

    async def run(self) -> None:
        """Watch for ever."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL)
            for watched in self.running.copy():
                with watched.lock:
                    self._check_clock(watched)
            # The renewals report an outage.
            with suppress(psycopg.Error):
                for watched in self.running.copy():
                    await self._ask_server(watched)
                for names in self.abandoned.copy():
                    await self._free_locks(names)

    def cut_uncommitted(self) -> None:
        """End the transactions of jobs that a stopping worker has given back. Their next attempts need the locks."""
        for watched in self.running.copy():
            with watched.lock:
                if watched.held.is_task_cancelled and watched.step in (Step.BEGINNING, Step.WORKING, Step.ROLLING_BACK):
                    self._cut(watched)

    def _check_clock(self, watched: Watched) -> None:
        held, now = watched.held, time.monotonic()
        waited = now - watched.heard_at
        match watched.step:
            case Step.CONNECTING if waited > POOL_TIMEOUT and now < self._connection.silent_at + POOL_SUSPECT_TIME:
                self._give_up(watched)
            case Step.BEGINNING if waited > ANSWER_TIMEOUT:
                self._give_up(watched)
            case Step.WORKING | Step.ROLLING_BACK if now > min(held.lost_at, held.overdue_at) + CHECK_INTERVAL:
                # Nothing else ends the statement of a thread, or one whose cancel request is lost.
                self._cut(watched)
            case Step.ROLLING_BACK | Step.ENDING if waited > ANSWER_TIMEOUT and not watched.names:
                self._cut(watched)

    async def _ask_server(self, watched: Watched) -> None:
        heard_at = watched.heard_at
        is_late = watched.step in (Step.ROLLING_BACK, Step.ENDING) and time.monotonic() > heard_at + ANSWER_TIMEOUT
        is_suspect = watched.step is Step.WORKING and self._connection.silent_at > heard_at
        if watched.is_cut or not watched.names or not (is_late or is_suspect):
            return
        [(state,)] = await self._connection.fetch(SESSION_STATE, watched.names)
        with watched.lock:
            if watched.heard_at != heard_at or state == "busy":
                return
            if state == "heard":
                watched.heard_at = time.monotonic()
            elif is_late:
                # The attempt gets an error, and then asks whether it has committed.
                self._cut(watched)
            else:
                self._give_up(watched)

    def _give_up(self, watched: Watched) -> None:
        held = watched.held
        if not held.is_task_cancelled:
            logger.warning("job %s is interrupted: its connection to the database has gone silent", held.context.job_id)
            held.lost_at = time.monotonic()
        self._cut(watched)
        held.interrupt()

    def _cut(self, watched: Watched) -> None:
        if watched.transaction and not watched.is_cut:
            watched.is_cut = True
            watched.transaction.cut()
            if watched.names:
                self.abandoned.append(watched.names)

    async def _free_locks(self, names: dict[str, str]) -> None:
        """End a session that a proxy keeps after its connection is closed, because the next attempt needs its locks."""
        try:
            [(state,)] = await self._connection.fetch(SESSION_STATE, names)
            if state == "silent":
                await self._connection.fetch(END_SILENT_SESSION, names)
            if state != "gone":
                return
        except psycopg.Error as error:
            if not is_lasting(error):
                raise
            logger.warning("cannot end the session of the abandoned transaction %s: %s", names["id"], error)
        self.abandoned.remove(names)
