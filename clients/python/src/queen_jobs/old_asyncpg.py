"""Ends a wait that asyncpg before 0.32 continues after its connection is closed.

After a cancelled statement, each later call first waits for the server's answer to it: a rollback, the end of a
savepoint, and `close`. On a silent connection, that answer never comes. A second cancellation of the task would also
interrupt a handler's healthy cleanup, so this fails only that wait. It uses private names, but only of past releases.
"""

import asyncio
import sys
from contextlib import suppress
from typing import Any, Self

from .connections import is_instance

AFFECTED_VERSIONS = ("0.29.", "0.30.", "0.31.")


class OldAsyncpg:
    """Keeps the parts of a connection that it loses when it is closed."""

    def __init__(self, connection: Any) -> None:
        self._protocol, self._transport = connection._protocol, connection._transport

    @classmethod
    def of(cls, connection: object) -> Self | None:
        """Return `None` for other drivers and versions."""
        if not is_instance(connection, "asyncpg", "Connection"):
            return None
        return cls(connection) if sys.modules["asyncpg"].__version__.startswith(AFFECTED_VERSIONS) else None

    def end_waits(self) -> None:
        """Fail the calls that wait on a closed connection. An open one may be back in its pool, and is left alone."""
        if not self._protocol.is_closed():
            return
        # Python cannot read the future for which they wait, but a new statement yields the same one. It sends nothing.
        with suppress(Exception, asyncio.CancelledError):
            for answer in self._protocol.query("", None).__await__():
                answer.set_exception(ConnectionAbortedError("the connection to the database has gone silent"))
        # Once `close` has begun, `terminate` leaves the socket open.
        with suppress(Exception):
            self._transport.abort()
