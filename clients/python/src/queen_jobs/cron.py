"""Keeps the schedules of a worker alive.

Each worker declares each of its schedules for the next two runs, and again after each run. The database stores one job
for each time, so the workers need no leader, and a schedule that no worker has any more ends by itself.
"""

import asyncio
import logging
from dataclasses import asdict, dataclass, field

import psycopg

from .database import SCHEDULE
from .worker_connection import WorkerConnection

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
                    logger.warning("cannot declare the schedule `%s`, trying again: %s", self.name, error)
                pause, has_failed = RETRY_PAUSE, True
