"""Keeps the schedules of a worker alive.

Each worker declares each of its schedules for the next two runs, and again after each run. The database stores one job
for each time, so the workers need no leader, and a schedule that no worker has any more ends by itself.
"""

import asyncio
import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field

import psycopg
from psycopg import errors

from .database import SCHEDULE
from .worker_connection import WorkerConnection, connection_parameters, explain

logger = logging.getLogger("queen_jobs")

RETRY_PAUSE = 10.0
"""The pause after a failed statement, and while a run is overdue, in seconds."""

AFTER_RUN = 1.0
"""The time that the database gets to store a run, in seconds."""

MAX_PAUSE = 3600.0
"""The worker declares a schedule at least this often, because an administrator may have changed the database's clock,
or dropped the queue together with its schedules."""


@dataclass(frozen=True)
class Schedule:
    """The arguments of `queen.schedule`. `content` is a JSON object with `body` and `headers`."""

    queue: str
    name: str
    cron: str
    partition: str
    content: str = field(repr=False)

    async def declare(self, connection: WorkerConnection) -> float:
        """Declare the next two runs, and return the pause until this is needed again."""
        [(until_run,)] = await connection.fetch(SCHEDULE, asdict(self))
        return min(until_run + AFTER_RUN, MAX_PAUSE) if until_run >= 0 else RETRY_PAUSE

    async def check(self, database: str) -> None:
        """Raise an error if the database would refuse the schedule. Nothing is stored."""
        connection = await psycopg.AsyncConnection.connect(**connection_parameters(database))
        async with connection:
            await connection.set_isolation_level(psycopg.IsolationLevel.READ_COMMITTED)
            await connection.set_read_only(False)
            # The database reads the expression before it waits for a lock.
            with self.explaining_refusals(), suppress(errors.LockNotAvailable):
                async with connection.transaction(force_rollback=True):
                    await connection.execute(SCHEDULE, asdict(self))

    @contextmanager
    def explaining_refusals(self) -> Iterator[None]:
        """Name the schedule in the errors that its user has to mend."""
        try:
            yield
        except errors.InvalidParameterValue as error:
            parts = (error.diag.message_primary, error.diag.message_detail, error.diag.message_hint)
            reason = "\n".join(filter(None, parts))
            raise ValueError(f"the schedule `{self.name}` is refused: {reason}") from None
        except errors.InsufficientPrivilege as error:
            error.add_note(f"The schedule `{self.name}` needs the role queen_producer.")
            raise

    async def keep(self, connection: WorkerConnection, pause: float) -> None:
        """Declare the schedule after the pause, and then for ever."""
        has_failed = False
        while True:
            await asyncio.sleep(pause)
            try:
                pause, has_failed = await self.declare(connection), False
            except psycopg.Error as error:
                # The first failure is mostly a lock of another worker that declares the same.
                if has_failed:
                    reason = explain(error, "queen_producer")
                    logger.warning("cannot declare the schedule `%s`, trying again: %s", self.name, reason)
                pause, has_failed = RETRY_PAUSE, True
