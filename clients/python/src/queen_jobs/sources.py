"""Borrows a connection for `once` from a pool, an engine, a sessionmaker or a function."""

import inspect
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager, nullcontext
from typing import Any

from .connections import is_instance, is_scoped_session
from .transactions import Transaction, check_async, resolved, transaction_on

_SYNC_SOURCES = {
    "psycopg_pool": ["ConnectionPool"],
    "psycopg2.pool": ["AbstractConnectionPool"],
    "sqlalchemy.engine": ["Engine"],
    "sqlalchemy.orm": ["sessionmaker", "scoped_session"],
}
_ASYNC_SOURCES = {
    "psycopg_pool": ["AsyncConnectionPool"],
    "asyncpg": ["Pool"],
    "sqlalchemy.ext.asyncio": ["AsyncEngine", "async_sessionmaker", "async_scoped_session"],
}

SHARED_CONNECTION = "the source of `once` has given one connection to two running handlers; pass a pool"

_borrowers: dict[int, AsyncExitStack] = {}
"""Who uses a connection or a session, by its `id`."""

_simple_pool_lock = threading.Lock()


def _is_one_of(source: object, kinds: dict[str, list[str]]) -> bool:
    return any(is_instance(source, module, *classes) for module, classes in kinds.items())


def _is_pool(source: object) -> bool:
    return _is_one_of(source, _SYNC_SOURCES) or _is_one_of(source, _ASYNC_SOURCES)


def check_source(source: Any, *, is_async: bool) -> None:
    """Raise `TypeError` for a source that cannot serve the handler. Only a call shows what a function gives."""
    if _is_pool(source):
        # A plain `sessionmaker` can have `class_=AsyncSession`.
        makes_async_sessions = hasattr(getattr(source, "class_", None), "__aenter__")
        check_async(source=makes_async_sessions or _is_one_of(source, _ASYNC_SOURCES), handler=is_async)
    elif not callable(source) or _is_manager(source):
        # Only the type, because a URL can contain a password.
        raise TypeError(
            "`once` needs a connection for each running handler, so pass a pool, an engine, a sessionmaker, or a "
            f"function such as `Session.begin`, but got {type(source).__qualname__}"
        )


def _is_manager(candidate: object) -> bool:
    return hasattr(type(candidate), "__enter__") or hasattr(type(candidate), "__aenter__")


async def borrow(stack: AsyncExitStack, source: Any, *, is_async: bool) -> Transaction:
    """Return a transaction that has not begun. The stack gives its connection back."""
    if not _is_pool(source):
        source = source()
        if inspect.isawaitable(source) and not _is_manager(source):
            check_async(source=True, handler=is_async)
            source = await source
    manager = source
    if _is_pool(source):
        check_source(source, is_async=is_async)
        manager = await _checkout(stack, source)
    if not _is_manager(manager):
        raise TypeError(
            "the function for `once` must return a pool, or a context manager that gives a connection or a session, "
            f"but has returned {type(manager).__qualname__}"
        )
    if not hasattr(manager, "__aenter__" if is_async else "__enter__"):
        check_async(source=not is_async, handler=is_async)
    # A connection is its own context manager, whose end would also end the transaction of another handler.
    _claim(stack, manager)
    connection = await stack.enter_async_context(manager) if is_async else stack.enter_context(manager)
    if is_scoped_session(connection):
        connection = connection()
    _claim(stack, connection)
    transaction = transaction_on(connection, is_async=is_async)
    transaction.source = source
    await transaction.connect()
    return transaction


async def _checkout(stack: AsyncExitStack, pool: Any) -> Any:
    """Return the context manager for one connection or session."""
    if is_instance(pool, "psycopg_pool", "ConnectionPool", "AsyncConnectionPool"):
        # An async pool cannot be opened at import, before the worker's event loop runs.
        if pool.closed:
            await resolved(pool.open())
        return pool.connection()
    if is_instance(pool, "psycopg2.pool", "AbstractConnectionPool"):
        return _psycopg2_connection(pool)
    if is_instance(pool, "asyncpg", "Pool"):
        return pool.acquire()
    if is_scoped_session(pool):
        _claim(stack, pool())
        stack.push_async_callback(lambda: resolved(pool.remove()))
    return pool() if callable(pool) else pool.connect()


@contextmanager
def _psycopg2_connection(pool: Any) -> Iterator[object]:
    # Handlers run in threads, for which the simple pool has no lock.
    lock = _simple_pool_lock if is_instance(pool, "psycopg2.pool", "SimpleConnectionPool") else nullcontext()
    with lock:
        connection = pool.getconn()
    try:
        yield connection
    finally:
        with lock:
            pool.putconn(connection)


def _claim(stack: AsyncExitStack, connection: object) -> None:
    """Raise `TypeError` if another handler uses this connection, because each would commit the other's work."""
    if _borrowers.get(id(connection)) is stack:
        return
    if _borrowers.setdefault(id(connection), stack) is not stack:
        raise TypeError(SHARED_CONNECTION)
    stack.callback(lambda: _borrowers.pop(id(connection)))


async def close_idle(source: Any) -> None:
    """Replace the connections of a pool that has given a silent one. SQLAlchemy does that by itself."""
    if is_instance(source, "psycopg_pool", "ConnectionPool", "AsyncConnectionPool") and hasattr(source, "drain"):
        await resolved(source.drain())


def is_pool_exhausted(error: BaseException) -> bool:
    """Return whether `borrow` has failed only because no connection was free."""
    # Django wraps the pool's exception.
    if any(is_instance(one, "psycopg_pool", "PoolTimeout", "TooManyRequests") for one in (error, error.__cause__)):
        return True
    if is_instance(error, "psycopg2.pool", "PoolError"):
        return "exhausted" in str(error)
    # asyncpg raises Python's own exception.
    return is_instance(error, "sqlalchemy.exc", "TimeoutError") or isinstance(error, TimeoutError)
