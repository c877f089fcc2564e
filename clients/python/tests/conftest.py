"""Helpers for tests with a database. `DATABASE_URL` names one with the extension, in which the tests create queues."""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from queen_jobs import Worker, hooks
from queen_jobs._worker.defaults import delayed_jobs_are_linked

URL = os.environ.get("DATABASE_URL", "DATABASE_URL-is-not-set")
"""Without the variable, only the tests that connect fail: the fallback is no valid connection string."""

DEFAULTS_PAGES = "".join(
    (Path(__file__).parents[3] / "docs" / page).read_text()
    for page in ("reference/defaults.md", "older-versions/older-defaults.md")
)
DEFAULTS = os.environ.get("QUEEN_TEST_DEFAULTS") or re.findall(r"use_defaults\('(.+?)'", DEFAULTS_PAGES)[0]
"""The defaults of a test that pins none. Without the variable, they are those that the manual recommends."""
ORIGINAL = "original"

BRIEF_WAIT = 0.05
"""A wait for unknown jobs. Unlike with 0, a worker first gives such a job back, as it does by default."""


def use_defaults(connection: psycopg.Connection, version: str = DEFAULTS) -> None:
    """Choose the defaults of a database."""
    connection.execute("SELECT queen.use_defaults(nullif(%s, %s))", [version, ORIGINAL])


def pin_defaults(connection: psycopg.Connection, version: str, row: str) -> None:
    """Choose older defaults for the rest of a test. `row` quotes the row of the manual that explains why."""
    assert row in DEFAULTS_PAGES, f'no page about defaults says "{row}", so the difference may be a fault'
    use_defaults(connection, version)
    delayed_jobs_are_linked.clear()


@pytest.fixture(scope="session", autouse=True)
def _defaults_of_run() -> Iterator[None]:
    """Give the database its defaults, and afterwards those that it had."""
    if "DATABASE_URL" not in os.environ:
        yield
        return
    with psycopg.connect(URL) as connection:
        before = value(connection, "SELECT queen.defaults() ->> 'version'") or ORIGINAL
        use_defaults(connection)
    yield
    with psycopg.connect(URL) as connection:
        use_defaults(connection, before)


@pytest.fixture
def database() -> Iterator[psycopg.Connection]:
    """Return a connection that commits each statement. A pin of its defaults ends with the test."""
    with psycopg.connect(URL, autocommit=True) as connection:
        yield connection
        use_defaults(connection)


@pytest.fixture
def queue() -> str:
    """Return the name of a new queue."""
    return f"test-{uuid4()}"


@pytest.fixture
def router(database: psycopg.Connection) -> Iterator[psycopg.Connection]:
    """Return a connection to a router. The databases of its two shards have its name with `_0` and `_1`."""
    router = f"router_{uuid4().hex}"
    calls: dict[str, Any] = {f"{router}_{n}": ("SELECT queen_shards.set_shard(%s, 2)", [n]) for n in range(2)}
    addresses = [make_conninfo(host=database.info.host, port=database.info.port, dbname=shard) for shard in calls]
    calls[router] = ("SELECT queen_shards.set_router(%s, login => %s)", [addresses, database.info.user])
    for name, (sql, arguments) in calls.items():
        database.execute(f"CREATE DATABASE {name}")
        with psycopg.connect(make_conninfo(URL, dbname=name), autocommit=True) as connection:
            connection.execute("CREATE EXTENSION queen_shards CASCADE")
            if name != router:
                use_defaults(connection)
            connection.execute(sql, arguments)
    with psycopg.connect(make_conninfo(URL, dbname=router), autocommit=True) as connection:
        yield connection
    for name in reversed(calls):
        database.execute(f"DROP DATABASE {name} WITH (FORCE)")


@asynccontextmanager
async def running(worker: Worker, url: str = URL) -> AsyncIterator[None]:
    """Run a worker until the end of the block."""
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(worker.run_until(url, stop.wait()))
        yield
        stop.set()


async def wait_for(condition: Callable[[], object]) -> None:
    """Wait until the condition is true."""
    pause = 0.005
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(pause)
            pause = min(2 * pause, 0.025)


def value(database: psycopg.Connection, sql: Any, *arguments: object) -> Any:
    """Return the first column of the first row."""
    row = database.execute(sql, arguments).fetchone()
    return row and row[0]


async def wait_until_settled(database: psycopg.Connection, queue: str) -> None:
    """Wait until all messages of a queue are done or dead letters."""
    unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = %s"
    await wait_for(lambda: value(database, unsettled, queue) == 0)


@pytest.fixture
def warnings(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> pytest.LogCaptureFixture:
    """Return the log, with the warnings that an earlier test has used up."""
    monkeypatch.setattr("queen_jobs._common.log._warned", set())
    return caplog


@pytest.fixture
def recommended(database: psycopg.Connection) -> Iterator[psycopg.Connection]:
    """Return a connection to a database of its own, with the recommended defaults."""
    name = f"recommended_{uuid4().hex}"
    database.execute(f"CREATE DATABASE {name}")
    with psycopg.connect(make_conninfo(URL, dbname=name), autocommit=True) as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS queen")
        use_defaults(connection)
        yield connection
    database.execute(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture
def attempts() -> Iterator[list[hooks.Attempt]]:
    """Return the attempts that have ended."""
    ended: list[hooks.Attempt] = []
    hooks.after_attempt(ended.append)
    yield ended
    hooks.remove(ended.append)


async def drain(database: psycopg.Connection, worker: Worker) -> None:
    """Run a worker until all messages of its first queue are settled."""
    async with running(worker, make_conninfo(URL, dbname=database.info.dbname)):
        await wait_until_settled(database, worker.queues[0])
