"""The program for "Bad neighbours" in ../README.md. Each driver is imported only if it is used."""

import asyncio
import inspect
import json
import logging
import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from queen_jobs import Retry, Worker, current_job, job, once

SETTINGS = json.loads(os.environ["WORKER_SETTINGS"])
DRIVER, SIZE, FOLDER = SETTINGS["driver"], SETTINGS["pool_size"], Path(SETTINGS["folder"])
LIBPQ_ADDRESS = {"dbname" if name == "database" else name: value for name, value in SETTINGS["pool"].items()}
IS_ASYNC = "async" in DRIVER


@dataclass
class Pool:
    size: int
    once: Callable[[Any], Any]
    borrow: Callable[[], Any]
    execute: Callable[[Any, str], Any] = lambda connection, sql: connection.cursor().execute(sql)
    around: Any = None


async def psycopg_pool() -> Pool:
    from psycopg_pool import AsyncConnectionPool, ConnectionPool

    options = LIBPQ_ADDRESS | ({"prepare_threshold": None} if SETTINGS["has_pooler"] else {})
    sizes = {"min_size": SIZE} if SIZE else {}
    pool = (AsyncConnectionPool if IS_ASYNC else ConnectionPool)(kwargs=options, open=False, **sizes)
    return Pool(pool.max_size, once(pool), pool.connection)


async def psycopg2_pool() -> Pool:
    """It has no default size. Behind a function, it is the one pool whose connections `once` cannot take back."""
    from psycopg2.pool import PoolError, ThreadedConnectionPool

    pool = ThreadedConnectionPool(0, SIZE or 4, **LIBPQ_ADDRESS)
    # It keeps only so many idle connections, but its constructor would open them.
    pool.minconn = pool.maxconn

    def wait_for_connection() -> Any:
        """Unlike the other pools, this one does not wait by itself."""
        for _ in range(500):
            with suppress(PoolError):
                return pool.getconn()
            time.sleep(0.02)
        return pool.getconn()

    @contextmanager
    def borrow() -> Iterator[Any]:
        connection = wait_for_connection()
        try:
            yield connection
        finally:
            # The pool loses a connection for good if its own rollback fails.
            with suppress(Exception):
                connection.rollback()
            pool.putconn(connection)

    return Pool(pool.maxconn, once(borrow if DRIVER == "function" else pool), borrow)


async def asyncpg_pool() -> Pool:
    import asyncpg

    pool = await asyncpg.create_pool(min_size=0, **({"max_size": SIZE} if SIZE else {}), **SETTINGS["pool"])
    return Pool(pool.get_max_size(), once(pool), pool.acquire, lambda connection, sql: connection.execute(sql))


async def sqlalchemy_pool() -> Pool:
    from sqlalchemy import create_engine, text
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
    from sqlalchemy.orm import sessionmaker

    sizes = {"pool_size": SIZE, "max_overflow": 0} if SIZE else {}
    if IS_ASYNC:
        engine = create_async_engine("postgresql+asyncpg://", connect_args=SETTINGS["pool"], **sizes)
    else:
        engine = create_engine("postgresql+psycopg://", connect_args=LIBPQ_ADDRESS, **sizes)
    sessions = (async_sessionmaker if IS_ASYNC else sessionmaker)(engine)
    return Pool(SIZE or 15, once(sessions), sessions, lambda session, sql: session.execute(text(sql)))


async def django_pool() -> Pool:
    import django
    from django.conf import settings
    from django.db import connection

    options = LIBPQ_ADDRESS | {"pool": {"min_size": SIZE} if SIZE else True}
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options["dbname"], "OPTIONS": options}
    settings.configure(DATABASES={"default": database})
    django.setup()

    from queen_jobs.django import once as django_once
    from queen_jobs.django.database import around_job

    def decorate(handler: Any) -> Any:
        return django_once(lambda id, action: handler(id, action, connection))

    return Pool(connection.pool.max_size, decorate, connection.pool.connection, around=around_job)


POOLS = {
    "psycopg": psycopg_pool,
    "psycopg2": psycopg2_pool,
    "function": psycopg2_pool,
    "asyncpg": asyncpg_pool,
    "sqlalchemy": sqlalchemy_pool,
    "django": django_pool,
}


def report(event: str, id: str) -> None:
    line = {"event": event, "id": id, "attempt": current_job().attempt, "pid": SETTINGS.get("pid", os.getpid())}
    os.write(1, f"{json.dumps(line)}\n".encode())


async def call(function: Callable[..., Any], *arguments: object) -> Any:
    """With a driver that is not async, this never suspends."""
    result = function(*arguments)
    return await result if inspect.isawaitable(result) else result


sleep = partial(call, asyncio.sleep if IS_ASYNC else time.sleep)


def is_closed(gate: str) -> bool:
    return FOLDER.exists() and not (FOLDER / gate).exists()


def fork() -> None:
    if os.fork() == 0:
        while is_closed("gate"):
            time.sleep(0.1)
        os._exit(0)


async def act(pool: Pool, id: str, action: str, tx: Any) -> None:
    execute, insert = partial(call, pool.execute), f"INSERT INTO ledger (id) VALUES ('{id}')"
    await execute(tx, insert)
    report("start", id)
    for word in action.split():
        match word:
            case "pause":
                await sleep(1)
            case "lookup":
                async with AsyncExitStack() as stack:
                    other = await call(stack.enter_async_context if IS_ASYNC else stack.enter_context, pool.borrow())
                    await execute(other, "SELECT 1")
            case "lock":
                await execute(tx, "INSERT INTO locked VALUES ('')")
            case "hang":
                while is_closed("gate"):
                    with suppress(asyncio.CancelledError):
                        await sleep(0.1)
                try:
                    await execute(tx, insert)
                finally:
                    report("late", id)
            case "linger":
                while is_closed("second gate"):
                    await sleep(0.2)
            case "fork":
                fork()
                report("forked", id)
            case "role":
                await execute(tx, "SET LOCAL ROLE customer")


async def make_worker() -> Worker:
    pool = await POOLS[DRIVER.removesuffix("_async")]()
    if SETTINGS.get("pid", os.getpid()) == os.getpid():
        (FOLDER / "pool_size").write_text(str(pool.size))

    async def in_loop(id: str, action: str, tx: Any) -> None:
        await act(pool, id, action, tx)

    def in_thread(id: str, action: str, tx: Any) -> None:
        with suppress(StopIteration):
            act(pool, id, action, tx).send(None)

    handler, twice = in_loop if IS_ASYNC else in_thread, Retry(attempts=2, first_pause=0.01)
    entry = job("analytics", name="entry")(pool.once(handler))
    limited = job("passwords", name="limited", retry=twice, timeout=1)(pool.once(handler))
    options = {name: SETTINGS[name] for name in ("lease", "grace", "concurrency", "health_file")}
    return Worker(entry, limited, around=pool.around, **options)


async def main() -> None:
    worker, stop = await make_worker(), asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await worker.run_until(SETTINGS["database"], stop.wait())
    # `asyncio.run` would wait for the handlers that hang.
    os._exit(0)


logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
logging.getLogger("queen_jobs").setLevel(logging.INFO)
if "pid" in SETTINGS:
    asyncio.run(make_worker()).run(SETTINGS["database"])
else:
    asyncio.run(main())
