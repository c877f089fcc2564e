"""What each driver offers: an `Adapter`, which gives a `Driver` for statements and a `Transaction` for `once`.

Each statement has one text parameter, `$1`, and returns one JSON text, so no driver has to convert a type. The
parameter stands on a line of its own, because some drivers write it into the SQL, whose line an error then quotes.
"""

import inspect
import json
import socket
import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, AsyncExitStack, nullcontext, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

import psycopg

T = TypeVar("T")

SHARED_CONNECTION = "the source of `once` has given one connection to two running handlers; pass a pool"

_borrowers: dict[int, AsyncExitStack] = {}
"""Who uses a connection or a session, by its `id`."""

Statement = tuple[str, str]
"""The SQL and the argument of `Driver.fetch`."""

NO_OPERATION: Statement = ("SELECT CAST($1 AS text)", "null")
ASSIGN_ID: Statement = ("SELECT to_json(pg_current_xact_id()::text || CAST($1 AS text))::text", "")
STATUS = "SELECT to_json(pg_xact_status(CAST($1 AS text)::xid8))::text"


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


def is_instance(candidate: object, module: str, *classes: str) -> bool:
    """Like `isinstance`, but imports nothing: a module that is not loaded has no instances."""
    return any(isinstance(candidate, getattr(sys.modules.get(module), name, ())) for name in classes)


def reserve(stack: AsyncExitStack, connection: object) -> None:
    """Raise `TypeError` if another handler uses this connection, because each would commit the other's work."""
    if _borrowers.get(id(connection)) is stack:
        return
    if _borrowers.setdefault(id(connection), stack) is not stack:
        raise TypeError(SHARED_CONNECTION)
    stack.callback(lambda: _borrowers.pop(id(connection)))


async def resolved(value: Any) -> Any:
    """Return the result of a call that may be async."""
    return await value if inspect.isawaitable(value) else value


async def enter(stack: AsyncExitStack, manager: Any) -> Any:
    """Enter a context manager that may be async."""
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


class Transaction:
    """A transaction on a connection or session of the library's user.

    Its coroutines also serve drivers that are not async. They then never suspend, so they need no event loop.
    """

    is_nested = False
    """Whether a block of the user surrounds the transaction. Only the end of that block can commit."""
    is_commit_sent = False
    has_committed_another = False
    """Whether the handler is known to have ended this transaction, and committed a later one."""
    source: object = None

    def __init__(self, connection: Any, driver: Driver, adapter: "Adapter") -> None:
        self.connection, self.driver, self.adapter = connection, driver, adapter

    def pool_to_ask(self) -> object:
        """Return the pool or engine for which `connect` will wait, if any."""
        return None

    async def connect(self) -> None:
        """Wait for the connection, if an ORM takes it from its pool only at the first use."""

    async def begin(self, first: Statement) -> Any:
        """Begin, and return the result of the first statement."""
        await self._begin()
        return await self.fetch(first)

    async def join(self) -> str:
        """Take the open transaction of a test instead of beginning one, and return its id."""
        return str(await self.fetch(ASSIGN_ID))

    async def status_of(self, transaction_id: str) -> str:
        """Return the result of `pg_xact_status`."""
        return str(await self.fetch((STATUS, transaction_id)))

    def around_handler(self) -> AbstractContextManager[object]:
        """Return what sets `has_committed_another`, and keeps a handler from replacing a connection that was cut."""
        return nullcontext()

    def has_ended(self) -> bool:
        """Return whether the driver knows that the handler has committed or rolled back."""
        return self.adapter.is_idle(self.connection)

    async def flush(self) -> None:
        """Send the changes that an ORM holds."""

    async def commit(self, last: Statement) -> None:
        """Commit if the last statement succeeds, which it cannot in an aborted transaction."""
        await self.fetch(last)
        self.is_commit_sent = True
        await self._commit()

    async def rollback(self) -> None:
        """Undo the transaction, also after a failure of `begin` or `commit`."""
        await resolved(self.connection.rollback())

    async def savepoint(self, stack: AsyncExitStack) -> None:
        """Set a savepoint, which the stack releases, or rolls back to after an exception."""
        await enter(stack, self.connection.transaction())

    def driver_connection(self) -> Any:
        """Return the connection below an ORM, or `None` once other code may use it."""
        return self.connection

    def cut(self) -> None:
        """Make the running statement and all later ones fail. The worker's event loop calls this."""
        if (connection := self.driver_connection()) is not None:
            self.adapter.cut(connection)

    def cut_for_good(self) -> None:
        """Cut, and keep an ORM from taking another connection after the handler's end."""
        self.cut()

    def take_back(self) -> bool:
        """Let the pool replace a connection that was cut, although its handler goes on. Return whether that worked."""
        connection = self.driver_connection()
        return connection is None or self.adapter.take_back(connection)

    def is_closed(self) -> bool:
        """Return whether the driver knows that the connection is lost."""
        connection = self.driver_connection()
        return connection is None or self.adapter.is_closed(connection)

    def fileno(self) -> int | None:
        """Return the connection's socket, if it is open and the driver shows it."""
        with suppress(Exception):
            return self.adapter.fileno(self.driver_connection())
        return None

    def backend_pid(self) -> int | None:
        """Return the process id that the server has announced at the login, if the driver shows it."""
        with suppress(Exception):
            return self.adapter.backend_pid(self.driver_connection())
        return None

    async def _begin(self) -> None:
        """By default, the driver begins at the first statement."""

    async def _commit(self) -> None:
        await resolved(self.connection.commit())

    async def fetch(self, statement: Statement) -> Any:
        """Return the result of a statement."""
        return await resolved(self.driver.fetch(*statement, lambda answer: answer))


def shut_down_socket(connection: Any) -> None:
    """Make the running statement of a connection of psycopg 2 or 3 fail, also in another thread."""
    # Each driver has its own error for a closed connection.
    with suppress(Exception):
        borrowed = socket.socket(fileno=connection.fileno())
        try:
            borrowed.shutdown(socket.SHUT_RDWR)
        finally:
            borrowed.detach()


class Adapter:
    """The peculiarities of one driver or ORM. The defaults suit drivers on libpq."""

    transaction: type[Transaction]
    sqlstate_attribute = "sqlstate"

    def owns(self, connection: Any) -> bool:
        """Return whether this is one of its connections or sessions. This must import nothing."""
        raise NotImplementedError

    def driver(self, connection: Any) -> Driver | None:
        """Return what runs statements on the connection, or `None` if it is of no use."""
        raise NotImplementedError

    def is_idle(self, connection: Any) -> bool:
        """Return whether the connection is known to be outside a transaction."""
        status = getattr(getattr(connection, "info", None), "transaction_status", None)
        return status == psycopg.pq.TransactionStatus.IDLE

    def cut(self, driver_connection: Any) -> None:
        """Make the running statement and all later ones fail."""
        shut_down_socket(driver_connection)

    def take_back(self, driver_connection: Any) -> bool:
        """See `Transaction`. This serves psycopg_pool, also below an ORM or a function."""
        pool: Any = getattr(driver_connection, "_pool", None)
        for module, kind in (("pool", "ConnectionPool"), ("pool_async", "AsyncConnectionPool")):
            if is_instance(pool, "psycopg_pool", kind):
                # `putconn` would free libpq's memory while the handler's thread may use it.
                pool.run_task(sys.modules[f"psycopg_pool.{module}"].AddConnection(pool))
                # The pool now refuses the connection when the handler returns it.
                driver_connection._pool = None
                return True
        return False

    def is_closed(self, driver_connection: Any) -> bool:
        """See `Transaction`."""
        return bool(getattr(driver_connection, "closed", False))

    def fileno(self, driver_connection: Any) -> int:
        """See `Transaction`."""
        return int(driver_connection.fileno())

    def backend_pid(self, driver_connection: Any) -> int:
        """See `Transaction`."""
        return int(driver_connection.info.backend_pid)

    def pool_below(self, source: Any) -> object:
        """Return what has the connections of one of its pools, or `None` if only `pool_to_ask` can tell."""
        return source

    def size_of(self, pool: Any) -> int | None:
        """Return the most connections of a result of `pool_below`, if it has a known limit."""
        return None

    def may_have_lent(self, pool: Any, driver_connection: Any) -> bool:
        """Return false if a connection is known not to be from a result of `pool_below`."""
        return True

    def count_waiters(self, pool: Any) -> int | None:
        """Return how many callers wait for a result of `pool_below`, if that is known."""
        return None

    def is_sync_pool(self, source: object) -> bool:
        """Return whether this is one of its pools, for handlers with `def`."""
        return False

    def is_async_pool(self, source: object) -> bool:
        """Return whether this is one of its pools, for handlers with `async def`. This wins over `is_sync_pool`."""
        return False

    async def checkout(self, stack: AsyncExitStack, pool: Any) -> Any:
        """Return the context manager for one connection or session."""
        raise NotImplementedError

    async def close_idle(self, pool: Any) -> None:
        """Replace the idle connections of a pool. SQLAlchemy does that by itself."""

    def is_pool_exhausted(self, error: BaseException) -> bool:
        """Return whether its pools raise this if no connection is free."""
        return False
