"""The types of the connections that the library accepts."""

from collections.abc import Awaitable, Callable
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

Query: TypeAlias = Callable[[str, str], str]
"""A function that runs a statement with the text for its `$1`, and returns the text in its only row and column."""

AsyncQuery: TypeAlias = Callable[[str, str], Awaitable[str]]
"""The same as an `async def`."""
