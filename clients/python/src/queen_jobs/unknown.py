"""Decides about jobs that this worker cannot run, although one with other code may."""

import asyncio
import time

import psycopg

from .context import Context
from .database import HAS_HANDLER
from .policy import MALFORMED, Settlement, no_handler, undecodable, unreadable
from .worker_connection import WorkerConnection, is_lasting

UNKNOWN_JOB_PAUSE = 10.0
"""How long such a job waits before a worker looks at it again, in seconds."""

HAND_OVER_PAUSE = 1.0
"""The same if another worker can run it. That answer is also kept so long."""


class UnknownJobs:
    """`wait` is the option `unknown_jobs_wait` of the worker with this name."""

    def __init__(self, connection: WorkerConnection, name: str, wait: float | None) -> None:
        self._connection, self._name, self._wait = connection, name, wait
        self._handled_until: dict[tuple[str, str], float] = {}

    async def without_function(self, context: Context) -> Settlement:
        """Return the result for a message that has no function here."""
        if context.events and context.events.problem:
            return unreadable(context.events.problem)
        if context.job_type is None:
            return MALFORMED
        if self._wait != 0 and await self._has_handler(context, context.job_type):
            return Settlement("release", "no handler here", after=HAND_OVER_PAUSE)
        return self._waiting(context, "no handler yet") or no_handler(context.job_type, is_event=bool(context.events))

    def with_other_arguments(self, context: Context, problem: str) -> Settlement:
        """Return the result for a payload that does not fit the function."""
        if context.is_batch:
            return undecodable(problem)
        return self._waiting(context, f"the arguments do not fit yet: {problem}") or undecodable(problem)

    def _waiting(self, context: Context, reason: str) -> Settlement | None:
        left = (self._wait or 0) - context.age
        return Settlement("release", reason, after=min(left, UNKNOWN_JOB_PAUSE)) if left > 0 else None

    async def _has_handler(self, context: Context, job_type: str) -> bool:
        if self._handled_until.get((context.queue, job_type), 0) > time.monotonic():
            return True
        # No worker has such a name, and the database has no text for it.
        if "\0" in job_type or job_type != job_type.encode(errors="replace").decode():
            return False
        arguments = {"queue": context.queue, "group": context.group, "job_type": job_type, "worker": self._name}
        try:
            # A cancelled statement would hold up the settlements.
            [(has_handler,)] = await asyncio.shield(self._connection.fetch(HAS_HANDLER, arguments))
        except psycopg.Error as error:
            return not is_lasting(error)
        if has_handler:
            self._handled_until[context.queue, job_type] = time.monotonic() + HAND_OVER_PAUSE
        return bool(has_handler)
