"""What a worker has to do with Django's connections."""

import asyncio
import logging
import os
import re
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager

from asgiref.sync import SyncToAsync, ThreadSensitiveContext, sync_to_async
from django.core.exceptions import ImproperlyConfigured
from django.db import close_old_connections, connections, reset_queries
from psycopg import pq
from psycopg.conninfo import make_conninfo

logger = logging.getLogger("queen_jobs")


def connection_string(alias: str) -> str:
    """Return the connection string for a database of `DATABASES`."""
    connection = connections[alias]
    if connection.vendor != "postgresql":
        raise ImproperlyConfigured(f"jobs need PostgreSQL, but the database `{alias}` is {connection.vendor}")
    known = {option.keyword.decode() for option in pq.Conninfo.get_defaults()}
    parameters = {name: value for name, value in connection.get_connection_params().items() if name in known}
    if role := connection.settings_dict["OPTIONS"].get("assume_role"):
        escaped = re.sub(r"[\\\s]", r"\\\g<0>", role)
        parameters["options"] = f"{parameters.get('options', '')} -c role={escaped}"
    return make_conninfo(**parameters)


def is_in_event_loop() -> bool:
    """Return whether this thread runs an event loop."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    # Under gevent, the threads of jobs are greenlets, which see the loop of the worker.
    return not (_has_green_threads() and threading.current_thread().name == "queen-jobs")


def _has_green_threads() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


def prepare_for_tasks(concurrency: int) -> None:
    """Warn of settings under which so many tasks at once would fail, and let tasks query under gevent."""
    for alias, database in connections.settings.items():
        if pool := database.get("OPTIONS", {}).get("pool"):
            sizes = {} if pool is True else pool
            # These are the defaults of psycopg_pool.
            if (size := sizes.get("max_size") or sizes.get("min_size", 4)) < concurrency:
                logger.warning(
                    "the pool of the database `%s` has %d connections, but %d tasks run at once, and each keeps one "
                    "until it ends. Raise the pool's max_size, or lower --concurrency",
                    alias,
                    size,
                    concurrency,
                )
    if _has_green_threads() and "DJANGO_ALLOW_ASYNC_UNSAFE" not in os.environ:
        os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "true"
        logger.warning(
            "gevent has patched threading, so Django takes each task for async code. The worker has set "
            "DJANGO_ALLOW_ASYNC_UNSAFE for their queries. It needs no gevent, so start it without the patch if you can"
        )


def around_job() -> AbstractContextManager[None] | AbstractAsyncContextManager[None]:
    """Treat Django's connections around a job as Django does around a request."""
    return _around_async_job() if is_in_event_loop() else _around_job_in_thread()


@contextmanager
def _around_job_in_thread() -> Iterator[None]:
    reset_queries()
    close_old_connections()
    # With CONN_MAX_AGE, a connection that was cut would otherwise cost the job an attempt.
    for connection in connections.all(initialized_only=True):
        if connection.connection is not None and not connection.is_usable():
            connection.close()
    try:
        yield
    finally:
        close_old_connections()


@asynccontextmanager
async def _around_async_job() -> AsyncIterator[None]:
    # The job's queries get a thread of their own, which ends with the job.
    async with ThreadSensitiveContext() as context:
        try:
            yield
        finally:
            try:
                await sync_to_async(connections.close_all)()
            finally:
                # Before 3.12, asgiref would block the event loop until a thread that hangs has ended.
                if executor := getattr(SyncToAsync, "context_to_thread_executor", {}).pop(context, None):
                    executor.shutdown(wait=False)
