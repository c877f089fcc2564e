"""Keeps the schedules and rate limits of a running worker. The broker decides whose version holds."""

import asyncio
import logging
from collections.abc import Mapping
from typing import Any, LiteralString

import psycopg

from .database import KEEP_RATE
from .worker_connection import WorkerConnection, explain

logger = logging.getLogger("queen_jobs")

RETRY_PAUSE = 10.0
"""The pause after a failed statement, in seconds."""

MAX_PAUSE = 3600.0
"""The worker asks at least this often, in seconds."""


class Kept:
    """A schedule or a rate limit. `what` names it in the log, and `role` is the one that its statement needs."""

    def __init__(self, what: str, role: str, sql: LiteralString, arguments: Mapping[str, Any]) -> None:
        self._what, self._role, self._sql, self._arguments = what, role, sql, arguments
        self._is_start, self._is_superseded = True, False
        self.pause = 0.0
        """The time until the next call, in seconds."""
        self.has_ended = False
        """No call may follow the worker's last report."""

    async def declare(self, connection: WorkerConnection, sql: LiteralString | None = None) -> None:
        """Call the broker once."""
        [(status, again_in)] = await connection.fetch(sql or self._sql, {**self._arguments, "is_start": self._is_start})
        if status == "superseded" and not self._is_superseded:
            text = "another worker has declared %s differently, and later; its version holds while it runs"
            if self._sql == KEEP_RATE:
                text += ". Or an administrator has set the limit with queen.configure; null takes that back"
            logger.warning(text, self._what)
        elif status == "changed" and not self._is_start:
            logger.info("this worker's version of %s holds again", self._what)
        self._is_start, self._is_superseded, self.pause = False, status == "superseded", min(again_in, MAX_PAUSE)

    async def run(self, connection: WorkerConnection) -> None:
        """Call the broker after each pause."""
        has_failed = False
        while True:
            await asyncio.sleep(self.pause)
            if self.has_ended:
                return
            try:
                await self.declare(connection)
                has_failed = False
            except psycopg.Error as error:
                # The first failure is mostly a lock of another worker that declares the same.
                if has_failed:
                    logger.warning("cannot declare %s, trying again: %s", self._what, explain(error, self._role))
                self.pause, has_failed = RETRY_PAUSE, True
