"""Each kind of source for `once`, and a way to write one handler for all of them."""

import os
from asyncio import current_task
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Any

import asyncpg
import django.conf
import django.db
import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg.conninfo import conninfo_to_dict
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

from conftest import URL
from queen_jobs import once
from queen_jobs._drivers.base import resolved
from queen_jobs._drivers.sqlalchemy import is_sqlalchemy
from queen_jobs._once.handler import _run_without_loop

KINDS = [
    "psycopg pool",
    "psycopg pool autocommit",
    "psycopg connect",
    "psycopg block",
    "async psycopg pool",
    "async psycopg pool autocommit",
    "psycopg2 pool",
    "psycopg2 simple autocommit",
    "async asyncpg pool",
    "async asyncpg block",
    "sqlalchemy psycopg engine",
    "sqlalchemy psycopg2 engine autocommit",
    "sqlalchemy psycopg2 sessionmaker begin",
    "sqlalchemy psycopg scoped",
    "async sqlalchemy psycopg engine begin",
    "async sqlalchemy asyncpg sessionmaker",
    "async sqlalchemy asyncpg sessionmaker begin",
    "async sqlalchemy asyncpg scoped autocommit",
    "django",
]

MAIN_KINDS = [
    "psycopg pool",
    "async psycopg pool autocommit",
    "psycopg2 pool",
    "async asyncpg pool",
    "sqlalchemy psycopg2 sessionmaker begin",
    "async sqlalchemy asyncpg scoped autocommit",
    "django",
]
"""These have each driver and ORM."""

POOL_TIMEOUT = 0.05


def main_or_long(kinds: Iterable[str]) -> list[object]:
    """Return parameters for a test. Only the main kinds run without QUEEN_LONG=1."""
    long = pytest.mark.skipif(os.environ.get("QUEEN_LONG") != "1", reason="repeats the rule with another source")
    return [pytest.param(kind, marks=() if kind in MAIN_KINDS else long) for kind in kinds]


@dataclass
class Source:
    """`given` is the argument of `once`, or the alias of Django's database."""

    given: Any
    is_async: bool

    def once(self, body: Callable[[Any, Any], Awaitable[object]]) -> Any:
        """Return a handler with one argument, which is async only if the source is."""

        async def async_handler(event: Any, tx: Any) -> object:
            return await body(event, tx)

        def handler(event: Any, tx: Any) -> object:
            return _run_without_loop(async_handler(event, tx))

        if isinstance(self.given, str):
            from queen_jobs.django import once as django_once

            return django_once(using=self.given)(lambda event: handler(event, django.db.connections[self.given]))
        return once(self.given)(async_handler if self.is_async else handler)


async def execute(tx: Any, sql: str) -> None:
    """Run a statement with any driver."""
    if is_sqlalchemy(tx):
        await resolved(tx.execute(sqlalchemy.text(sql)))
    else:
        await resolved((tx if hasattr(tx, "execute") else tx.cursor()).execute(sql))


@asynccontextmanager
async def open_source(kind: str, url: str = URL, size: int = 1) -> AsyncIterator[Source]:
    """Make a source whose pool has so many connections, and soon gives up waiting for one."""
    words = kind.split()
    makers = {"django": _django, "sqlalchemy": _sqlalchemy, "asyncpg": _asyncpg, "psycopg2": _psycopg2}
    make = next((make for word, make in makers.items() if word in words), _psycopg)
    async with AsyncExitStack() as stack:
        yield Source(await make(stack, words, url, size), "async" in words)


async def _psycopg(stack: AsyncExitStack, words: list[str], url: str, size: int) -> Any:
    if "connect" in words:
        return lambda: psycopg.connect(url)
    kind = AsyncConnectionPool if "async" in words else ConnectionPool
    options = {"autocommit": "autocommit" in words, "prepare_threshold": None}
    pool = kind(url, min_size=size, timeout=POOL_TIMEOUT, kwargs=options, open=False)
    stack.push_async_callback(lambda: resolved(pool.close()))

    @contextmanager
    def block() -> Iterator[object]:
        with pool.connection() as connection, connection.transaction():
            yield connection

    await resolved(pool.open(wait=True))
    return block if "block" in words else pool


async def _psycopg2(stack: AsyncExitStack, words: list[str], url: str, size: int) -> Any:
    kind = psycopg2.pool.SimpleConnectionPool if "simple" in words else psycopg2.pool.ThreadedConnectionPool
    pool = kind(size, size, url)
    stack.callback(pool.closeall)
    for connection in [pool.getconn() for _ in range(size)]:
        connection.autocommit = "autocommit" in words
        pool.putconn(connection)
    return pool


def _asyncpg_options(url: str) -> dict[str, Any]:
    return {"database" if name == "dbname" else name: value for name, value in conninfo_to_dict(url).items()}


async def _asyncpg(stack: AsyncExitStack, words: list[str], url: str, size: int) -> Any:
    pool = await stack.enter_async_context(asyncpg.create_pool(min_size=size, max_size=size, **_asyncpg_options(url)))

    @asynccontextmanager
    async def block() -> AsyncIterator[object]:
        async with pool.acquire(timeout=POOL_TIMEOUT) as connection, connection.transaction():
            yield connection

    return block if "block" in words else pool


async def _sqlalchemy(stack: AsyncExitStack, words: list[str], url: str, size: int) -> Any:
    is_async, driver = "async" in words, words[words.index("sqlalchemy") + 1]
    source = engine = (create_async_engine if is_async else sqlalchemy.create_engine)(
        f"postgresql+{driver}://",
        connect_args=_asyncpg_options(url) if driver == "asyncpg" else conninfo_to_dict(url),
        isolation_level="AUTOCOMMIT" if "autocommit" in words else None,
        pool_size=size,
        max_overflow=0,
        pool_timeout=POOL_TIMEOUT,
    )
    stack.push_async_callback(lambda: resolved(engine.dispose()))
    if "engine" not in words:
        source = async_sessionmaker(engine) if is_async else sessionmaker(engine)
    if "scoped" in words:
        source = async_scoped_session(source, current_task) if is_async else scoped_session(source)
    return source.begin if "begin" in words else source


async def _django(stack: AsyncExitStack, words: list[str], url: str, size: int) -> Any:
    if not django.conf.settings.configured:
        django.conf.settings.configure()
        django.setup()
    options = conninfo_to_dict(url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options["dbname"], "OPTIONS": options}
    django.db.connections.settings[url] = django.db.connections.configure_settings({"default": database})["default"]
    return url
