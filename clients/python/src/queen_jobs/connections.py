"""Runs a statement on a connection of the library's user, whichever driver or ORM it belongs to.

Each statement has one text parameter, `$1`, and returns one JSON text, so no driver has to convert a type. The
parameter stands on a line of its own, because some drivers write it into the SQL, whose line an error then quotes.
"""

import inspect
import json
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Protocol, TypeAlias, TypeVar

import psycopg
from psycopg.rows import scalar_row

T = TypeVar("T")


class Connection(Protocol):
    """A connection of psycopg 2 or 3 or of Django, or SQLAlchemy's `Session`, `scoped_session` or `Connection`."""

    def commit(self) -> None:
        """Commit. Only `once` calls this."""


class _CommitsAsync(Protocol):
    async def commit(self) -> None: ...


class _Asyncpg(Protocol):
    async def fetchval(self, query: str, /) -> Any: ...


AsyncConnection: TypeAlias = _CommitsAsync | _Asyncpg
"""An async connection of psycopg 3 or asyncpg, or one of SQLAlchemy's async sessions and connections."""


@dataclass(frozen=True)
class Driver:
    """Runs statements on one connection. For an async connection, its methods return awaitables."""

    execute: Callable[[str, str], Any]
    is_async: bool
    call: str = ""
    """The user's call, which Python's warning names if it is never awaited."""

    def fetch(self, sql: str, argument: str, convert: Callable[[Any], T]) -> T | Awaitable[T]:
        """Run a statement, and return its converted result."""
        if not self.is_async:
            return convert(json.loads(self.execute(sql, argument)))

        async def fetch() -> T:
            return convert(json.loads(await self.execute(sql, argument)))

        return self.named(fetch())

    def answer(self, result: Callable[[], T]) -> T | Awaitable[T]:
        """Return a result as `fetch` does, but without a statement."""

        async def answer() -> T:
            return result()

        return self.named(answer()) if self.is_async else result()

    def named(self, coroutine: Awaitable[T]) -> Awaitable[T]:
        """Give a coroutine the name of the user's call."""
        coroutine.__qualname__ = self.call  # type: ignore[attr-defined]
        return coroutine


def driver_of(connection: Any, call: str) -> Driver:
    """Return the driver for a connection that the user has passed to the function `call`.

    Raise `TypeError` at once for other objects. A caller that is not async would never await the error.
    """
    driver = _find_driver(connection)
    return replace(driver, call=call) if driver.is_async else driver


def _find_driver(connection: Any) -> Driver:
    if isinstance(connection, Driver):
        return connection
    if isinstance(connection, psycopg.Connection):
        return Driver(partial(_psycopg, connection), is_async=False)
    if isinstance(connection, psycopg.AsyncConnection):
        return Driver(partial(_async_psycopg, connection), is_async=True)
    if is_instance(connection, "sqlalchemy.orm", "Session", "scoped_session") or is_instance(
        connection, "sqlalchemy.engine", "Connection"
    ):
        return Driver(partial(_sqlalchemy, connection), is_async=False)
    if is_instance(connection, "sqlalchemy.ext.asyncio", "AsyncSession", "async_scoped_session", "AsyncConnection"):
        return Driver(partial(_async_sqlalchemy, connection), is_async=True)
    if is_instance(connection, "asyncpg", "Connection"):
        return Driver(connection.fetchval, is_async=True)
    if is_instance(connection, "psycopg2.extensions", "connection") and not connection.async_:
        return Driver(partial(_psycopg2, connection), is_async=False)
    if is_django(connection):
        return Driver(partial(_django, connection), is_async=False)
    if _wraps_async_psycopg(connection):
        return Driver(partial(_async_psycopg, connection), is_async=True)
    # Only the type, because a URL can contain a password.
    kind = type(connection)
    given = "None" if connection is None else f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    raise TypeError(
        "expected a connection of psycopg, psycopg2, asyncpg or Django, or a session or connection of SQLAlchemy, "
        f"but got {given}. If you have a pool or an engine, take a connection from it"
    )


def is_instance(candidate: object, module: str, *classes: str) -> bool:
    """Like `isinstance`, but imports nothing: a module that is not loaded has no instances."""
    return any(isinstance(candidate, getattr(sys.modules.get(module), name, ())) for name in classes)


def is_scoped_session(candidate: object) -> bool:
    """Return whether this is one of SQLAlchemy's registries, whose call returns the current session."""
    return is_instance(candidate, "sqlalchemy.orm", "scoped_session") or is_instance(
        candidate, "sqlalchemy.ext.asyncio", "async_scoped_session"
    )


def is_sqlalchemy(candidate: object) -> bool:
    """Return whether this is a session or a connection of SQLAlchemy."""
    return (
        is_instance(candidate, "sqlalchemy.orm", "Session")
        or is_instance(candidate, "sqlalchemy.engine", "Connection")
        or is_instance(candidate, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection")
        or is_scoped_session(candidate)
    )


def is_idle(connection: Any) -> bool:
    """Return whether a connection that has just run a statement is known to be outside a transaction."""
    if is_sqlalchemy(connection):
        owner = connection() if is_scoped_session(connection) else connection
        owner = getattr(owner, "sync_session", None) or getattr(owner, "sync_connection", owner)
        connection = (owner.connection() if hasattr(owner, "flush") else owner).connection.driver_connection
    elif is_django(connection):
        connection = connection.connection
    if is_instance(connection, "asyncpg", "Connection"):
        return not connection.is_in_transaction()
    status = getattr(getattr(connection, "info", None), "transaction_status", None)
    return status == psycopg.pq.TransactionStatus.IDLE


def is_django(candidate: Any) -> bool:
    """Return whether this is a database connection of Django."""
    return (
        is_instance(candidate, "django.utils.connection", "ConnectionProxy")
        or is_instance(candidate, "django.db.backends.base.base", "BaseDatabaseWrapper")
    ) and hasattr(candidate, "vendor")


def _wraps_async_psycopg(candidate: Any) -> bool:
    """Return whether an object hands out the cursors of an `AsyncConnection`, as a wrapper for tracing does."""
    try:
        cursor = candidate.cursor(row_factory=scalar_row)
        return isinstance(cursor, psycopg.AsyncCursor) or inspect.iscoroutinefunction(cursor.execute)
    except psycopg.Error:
        # The wrapped connection is closed or broken, which the caller may want to handle.
        raise
    except Exception:
        return False


def for_cursor(cursor: object, sql: str) -> str:
    """Return a statement with the placeholder that a cursor of psycopg 2 or 3 expects."""
    return sql if isinstance(cursor, psycopg.RawCursor | psycopg.AsyncRawCursor) else sql.replace("$1", "%s")


def _psycopg(connection: Any, sql: str, argument: str) -> Any:
    cursor = connection.cursor(row_factory=scalar_row)
    return cursor.execute(for_cursor(cursor, sql), [argument]).fetchone()


async def _async_psycopg(connection: Any, sql: str, argument: str) -> Any:
    cursor = connection.cursor(row_factory=scalar_row)
    return await (await cursor.execute(for_cursor(cursor, sql), [argument])).fetchone()


def _psycopg2(connection: Any, sql: str, argument: str) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(for_cursor(cursor, sql), [argument])
        row = cursor.fetchone()
        return next(iter(row.values())) if isinstance(row, dict) else row[0]


def _django(connection: Any, sql: str, argument: str) -> Any:
    if connection.vendor != "postgresql":
        raise TypeError(f"jobs need PostgreSQL, but Django's database `{connection.alias}` is {connection.vendor}")
    return _psycopg2(connection, sql, argument)


# Through SQLAlchemy, never on its driver's connection: with asyncpg, the transaction would not have begun yet.
def _sqlalchemy(connection: Any, sql: str, argument: str) -> Any:
    with _sqlalchemy_statement(sql) as statement:
        return connection.scalar(statement, {"argument": argument})


async def _async_sqlalchemy(connection: Any, sql: str, argument: str) -> Any:
    with _sqlalchemy_statement(sql) as statement:
        return await connection.scalar(statement, {"argument": argument})


@contextmanager
def _sqlalchemy_statement(sql: str) -> Iterator[object]:
    """Yield the statement, and keep its parameter, which has the payload, out of the text of an error."""
    import sqlalchemy.exc

    try:
        yield sqlalchemy.text(sql.replace("$1", ":argument"))
    except sqlalchemy.exc.StatementError as error:
        error.hide_parameters = True
        raise
