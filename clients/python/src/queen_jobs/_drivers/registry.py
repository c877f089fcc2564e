"""Finds the driver or ORM to which a connection, a pool or an error belongs."""

from dataclasses import replace
from typing import Any

from .asyncpg import Asyncpg
from .base import Adapter, Driver, is_instance
from .django import Django
from .function import driver_of_function
from .psycopg import Psycopg
from .psycopg2 import Psycopg2
from .sqlalchemy import SqlAlchemy

ADAPTERS = (Psycopg(), SqlAlchemy(), Asyncpg(), Psycopg2(), Django())

CONNECTION_FAILURES = ("08", "25P03", "28", "3D", "53300", "57P")
"""How the SQLSTATE of a lost or refused connection begins."""


def adapter_of(connection: object) -> Adapter:
    """Return the adapter for a connection or a session. An unknown object may be a tracer's wrapper around psycopg."""
    for adapter in ADAPTERS:
        if adapter.owns(connection):
            return adapter
    return Psycopg()


def adapter_of_pool(source: object) -> Adapter | None:
    """Return the adapter for a pool, an engine or a sessionmaker, and `None` for anything else."""
    return next((one for one in ADAPTERS if one.is_sync_pool(source) or one.is_async_pool(source)), None)


def sqlstate_of(error: BaseException) -> str | None:
    """Return PostgreSQL's code. SQLAlchemy and Django raise their own exceptions from that of the driver."""
    codes = (getattr(one, adapter.sqlstate_attribute, None) for one in (error, error.__cause__) for adapter in ADAPTERS)
    return next(filter(None, codes), None)


def is_connection_failure(error: BaseException) -> bool:
    """Return whether a connection was lost or refused. A pool that the program has closed is no such case."""
    if code := sqlstate_of(error):
        return code.startswith(CONNECTION_FAILURES)
    both = (error, error.__cause__)
    if any(is_instance(one, "psycopg_pool", "PoolClosed") or "pool has already been" in str(one) for one in both):
        return False
    # Errors of libpq's login have no SQLSTATE.
    return any(
        isinstance(one, OSError)
        or is_instance(one, "psycopg", "OperationalError")
        or is_instance(one, "psycopg2", "OperationalError")
        or is_instance(one, "asyncpg", "TargetServerAttributeNotMatched")
        for one in both
    )


def driver_of(connection: Any, call: str) -> Driver:
    """Return the driver for a connection that the user has passed to the function `call`.

    Raise `TypeError` at once for other objects. A caller that is not async would never await the error.
    """
    driver = _find_driver(connection)
    return replace(driver, call=call) if driver.is_async else driver


def _find_driver(connection: Any) -> Driver:
    if isinstance(connection, Driver):
        return connection
    if driver := adapter_of(connection).driver(connection) or driver_of_function(connection):
        return driver
    # Only the type, because a URL can contain a password.
    kind = type(connection)
    given = "None" if connection is None else f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    raise TypeError(
        "expected a connection of psycopg, psycopg2, asyncpg or Django, or a session or connection of SQLAlchemy, "
        f"or a function with the two required parameters (statement, argument), but got {given}. "
        "If you have a pool or an engine, take a connection from it"
    )
