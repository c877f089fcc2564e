"""The types of the connections that the library accepts."""

from collections.abc import Awaitable
from typing import Any, Protocol, TypeAlias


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


class _Function(Protocol):
    """Keeps a session that is callable, as SQLAlchemy's scoped ones are, from passing for a function."""

    @property
    def __name__(self) -> str: ...


class Query(_Function, Protocol):
    """A function in place of a connection."""

    def __call__(self, statement: str, argument: str, /) -> str:
        """Run the statement with the argument as its `$1`, and return the text in its only row and column."""


class AsyncQuery(_Function, Protocol):
    """The same as an `async def`."""

    def __call__(self, statement: str, argument: str, /) -> Awaitable[str]:
        """See `Query`."""
