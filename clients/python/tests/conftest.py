"""Helpers for tests with a database. `DATABASE_URL` names one with the extension, in which the tests create queues."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any
from uuid import uuid4

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from queen_jobs import Worker, hooks

URL = os.environ.get("DATABASE_URL", "DATABASE_URL-is-not-set")
"""Without the variable, only the tests that connect fail: the fallback is no valid connection string."""

BRIEF_WAIT = 0.05
"""A wait for unknown jobs. Unlike with 0, a worker first gives such a job back, as it does by default."""


@pytest.fixture
def database() -> Iterator[psycopg.Connection]:
    """Return a connection that commits each statement."""
    with psycopg.connect(URL, autocommit=True) as connection:
        yield connection


@pytest.fixture
def queue() -> str:
    """Return the name of a new queue."""
    return f"test-{uuid4()}"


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


def create_as_queen_mq(database: psycopg.Connection, queue: str) -> None:
    """Create a queue as an HTTP client does, so that it has Queen MQ's preset."""
    database.execute("SELECT queen.configure_json(%s, '{}')", [queue])


def retrying_jobs(database: psycopg.Connection, queue: str) -> list[dict[str, Any]]:
    """Return the jobs of a queue that wait for another attempt."""
    sql = "SELECT queen.list_jobs(jsonb_build_object('queue', %s::text, 'state', 'retrying')) -> 'jobs'"
    return value(database, sql, queue)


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
def own_database(database: psycopg.Connection) -> Iterator[psycopg.Connection]:
    """Return a connection to a database that no other test uses."""
    name = f"own_{uuid4().hex}"
    database.execute(f"CREATE DATABASE {name}")
    with psycopg.connect(make_conninfo(URL, dbname=name), autocommit=True) as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS queen")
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
