"""psycopg2 and its pools."""

import threading
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any

from .base import Adapter, Driver, Transaction, is_instance
from .psycopg import for_cursor

_simple_pool_lock = threading.Lock()

_discards: dict[int, Callable[[], None]] = {}
"""By the `id` of each borrowed connection. Whoever removes the entry returns the connection to its pool."""


def execute_on_cursor(connection: Any, sql: str, argument: str) -> Any:
    """Run a statement, and return its value. Django's connections have the same interface."""
    with connection.cursor() as cursor:
        cursor.execute(for_cursor(cursor, sql), [argument])
        row = cursor.fetchone()
        return next(iter(row.values())) if isinstance(row, dict) else row[0]


@contextmanager
def _psycopg2_connection(pool: Any) -> Iterator[object]:
    # Handlers run in threads, for which the simple pool has no lock.
    lock = _simple_pool_lock if is_instance(pool, "psycopg2.pool", "SimpleConnectionPool") else nullcontext()
    with lock:
        connection = pool.getconn()

    def discard() -> None:
        # The pool may be closed.
        with suppress(Exception), lock:
            connection.close()
            pool.putconn(connection)

    _discards[id(connection)] = discard
    try:
        yield connection
    finally:
        if _discards.pop(id(connection), None):
            with lock:
                pool.putconn(connection)


class _Psycopg2Transaction(Transaction):
    async def _begin(self) -> None:
        self._had_autocommit = self.connection.autocommit
        if self._had_autocommit:
            self.connection.autocommit = False

    async def _commit(self) -> None:
        self.connection.commit()
        self.connection.autocommit = self._had_autocommit

    async def rollback(self) -> None:
        self.connection.rollback()
        self.connection.autocommit = self._had_autocommit

    async def savepoint(self, stack: AsyncExitStack) -> None:
        cursor = stack.enter_context(self.connection.cursor())
        cursor.execute("SAVEPOINT queen_once")

        def end(error_type: object, *_: object) -> None:
            if error_type:
                cursor.execute("ROLLBACK TO queen_once")
            cursor.execute("RELEASE queen_once")

        stack.push(end)


class Psycopg2(Adapter):
    transaction = _Psycopg2Transaction
    sqlstate_attribute = "pgcode"

    def owns(self, connection: Any) -> bool:
        return is_instance(connection, "psycopg2.extensions", "connection")

    def driver(self, connection: Any) -> Driver | None:
        return None if connection.async_ else Driver(partial(execute_on_cursor, connection), is_async=False)

    def take_back(self, driver_connection: Any) -> bool:
        if discard := _discards.pop(id(driver_connection), None):
            # The pool holds its lock while it connects, which must not block the event loop.
            threading.Thread(target=discard, name="queen-jobs-discard", daemon=True).start()
        return discard is not None

    def size_of(self, pool: Any) -> int:
        return int(pool.maxconn)

    def count_waiters(self, pool: Any) -> int | None:
        # Its own pools raise an error instead of waiting.
        return 0 if type(pool).__module__ == "psycopg2.pool" else None

    def is_sync_pool(self, source: object) -> bool:
        return is_instance(source, "psycopg2.pool", "AbstractConnectionPool")

    async def checkout(self, stack: AsyncExitStack, pool: Any) -> Any:
        return _psycopg2_connection(pool)

    def is_pool_exhausted(self, error: BaseException) -> bool:
        return is_instance(error, "psycopg2.pool", "PoolError") and "exhausted" in str(error)
