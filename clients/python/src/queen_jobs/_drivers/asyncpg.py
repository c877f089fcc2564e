"""asyncpg and its pool."""

import asyncio
import sys
from contextlib import AsyncExitStack, suppress
from typing import Any, Self

from .base import Adapter, Driver, Transaction, is_instance

AFFECTED_VERSIONS = ("0.29.", "0.30.", "0.31.")


class OldAsyncpg:
    """Ends a wait that asyncpg before 0.32 continues after its connection is closed.

    After a cancelled statement, each later call first waits for the server's answer to it: a rollback, the end of a
    savepoint, and `close`. On a silent connection, that answer never comes. A second cancellation of the task would
    also interrupt a handler's healthy cleanup, so this fails only that wait. It uses private names of past releases.
    """

    def __init__(self, connection: Any) -> None:
        # The connection loses these when it is closed.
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


class MaybeOldAsyncpg(Transaction):
    """A transaction that may run on an affected version, also below an ORM."""

    _old_asyncpg: OldAsyncpg | None = None

    def cut(self) -> None:
        super().cut()
        if self._old_asyncpg:
            self._old_asyncpg.end_waits()


class _AsyncpgTransaction(MaybeOldAsyncpg):
    _block: Any = None

    async def connect(self) -> None:
        self._old_asyncpg = OldAsyncpg.of(self.connection)

    async def _begin(self) -> None:
        self.is_nested = self.connection.is_in_transaction()
        if not self.is_nested:
            # After a plain BEGIN, asyncpg would refuse the handler's own blocks of `transaction()`.
            self._block = self.connection.transaction()
            await self._block.start()

    async def _commit(self) -> None:
        if self._block:
            await self._block.commit()

    async def rollback(self) -> None:
        if self._block:
            await self._block.rollback()


class Asyncpg(Adapter):
    transaction = _AsyncpgTransaction

    def owns(self, connection: Any) -> bool:
        return is_instance(connection, "asyncpg", "Connection")

    def driver(self, connection: Any) -> Driver:
        return Driver(connection.fetchval, is_async=True)

    def is_idle(self, connection: Any) -> bool:
        return not connection.is_in_transaction()

    def cut(self, driver_connection: Any) -> None:
        # It refuses if the connection is back in its pool.
        with suppress(Exception):
            driver_connection.terminate()

    def take_back(self, driver_connection: Any) -> bool:
        # `terminate` has done that.
        return is_instance(driver_connection, "asyncpg.pool", "PoolConnectionProxy")

    def is_closed(self, driver_connection: Any) -> bool:
        # The pool takes a lost connection back at once, which then refuses all calls.
        with suppress(Exception):
            return bool(driver_connection.is_closed())
        return True

    def fileno(self, driver_connection: Any) -> int:
        return int(driver_connection._transport.get_extra_info("socket").fileno())

    def backend_pid(self, driver_connection: Any) -> int:
        return int(driver_connection.get_server_pid())

    def size_of(self, pool: Any) -> int:
        return int(pool.get_max_size())

    def count_waiters(self, pool: Any) -> int:
        return len(pool._queue._getters)

    def is_async_pool(self, source: object) -> bool:
        return is_instance(source, "asyncpg", "Pool")

    async def checkout(self, stack: AsyncExitStack, pool: Any) -> Any:
        return pool.acquire()

    def is_pool_exhausted(self, error: BaseException) -> bool:
        return isinstance(error, TimeoutError)
