"""psycopg 3 and psycopg_pool."""

import inspect
import json
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Any

import psycopg
from psycopg.adapt import PyFormat
from psycopg.rows import scalar_row
from psycopg.types.json import Jsonb

from .._values.encode import Encoder, encode
from .base import NO_OPERATION, Adapter, Driver, Statement, Transaction, enter, is_instance, resolved


def _wraps_async_psycopg(candidate: Any) -> bool:
    """Return whether an object hands out the cursors of an `AsyncConnection`, as a wrapper for tracing does."""
    try:
        cursor = candidate.cursor(row_factory=scalar_row)
        return isinstance(cursor, psycopg.AsyncCursor) or inspect.iscoroutinefunction(cursor.execute)
    except psycopg.Error:
        # The wrapped connection is closed or broken, which the caller may want to handle.
        raise
    except Exception:
        return False


def for_cursor(cursor: object, sql: str) -> str:
    """Return a statement with the placeholder that a cursor of psycopg 2 or 3 expects."""
    return sql if isinstance(cursor, psycopg.RawCursor | psycopg.AsyncRawCursor) else sql.replace("$1", "%s")


def _execute(connection: Any, sql: str, argument: str) -> Any:
    cursor = connection.cursor(row_factory=scalar_row)
    return cursor.execute(for_cursor(cursor, sql), [argument]).fetchone()


async def _execute_async(connection: Any, sql: str, argument: str) -> Any:
    cursor = connection.cursor(row_factory=scalar_row)
    return await (await cursor.execute(for_cursor(cursor, sql), [argument])).fetchone()


def encoder(connection: object) -> Encoder:
    """Return `encode` for a connection. With psycopg 3, the function chosen with `set_json_dumps` comes first."""
    if not isinstance(connection, psycopg.BaseConnection):
        return encode
    dumper = connection.adapters.get_dumper(Jsonb, PyFormat.TEXT)(Jsonb, connection)
    return encode if getattr(dumper, "dumps", None) is json.dumps else partial(encode, dumper=dumper)


class _PsycopgTransaction(Transaction):
    async def begin(self, first: Statement) -> Any:
        self._was_open = not self.adapter.is_idle(self.connection)
        # psycopg waits for the answer to its own BEGIN. Switching autocommit on would save that round trip, but would
        # store what a handler writes after a rollback.
        if self._was_open or not self.connection.autocommit:
            return await self.fetch(first)
        level = self.connection.isolation_level
        begin = f"BEGIN ISOLATION LEVEL {level.name.replace('_', ' ')}" if level else "BEGIN"
        return await self._send_together(begin, first)

    async def commit(self, last: Statement) -> None:
        if self._was_open:
            await super().commit(last)
            return
        self.is_commit_sent = True
        try:
            await self._send_together(last, "COMMIT")
        except psycopg.Error:
            # An error on a living connection is the server's word that it has not committed.
            self.is_commit_sent = self.connection.closed
            raise

    async def _commit(self) -> None:
        try:
            await super()._commit()
        except psycopg.ProgrammingError as error:
            if error.sqlstate:
                raise
            # psycopg refuses to commit inside a block of `transaction()`.
            self.is_nested = True

    async def savepoint(self, stack: AsyncExitStack) -> None:
        # Before the first statement of a transaction, the block would commit.
        await self.fetch(NO_OPERATION)
        await super().savepoint(stack)

    async def _send_together(self, *steps: str | Statement) -> Any:
        """Send a command and a statement in one round trip, and return the result of the statement."""
        cursor = self.connection.cursor(row_factory=scalar_row)
        try:
            async with AsyncExitStack() as stack:
                if psycopg.Pipeline.is_supported():
                    await enter(stack, self.connection.pipeline())
                try:
                    for step in steps:
                        if isinstance(step, str):
                            await resolved(self.connection.execute(step, prepare=False))
                        else:
                            await resolved(cursor.execute(for_cursor(cursor, step[0]), [step[1]]))
                except psycopg.Error:
                    # If the pipeline saw this exception, it would log a warning about the skipped step.
                    with suppress(psycopg.Error):
                        await stack.aclose()
                    raise
        except psycopg.errors.PipelineAborted as error:
            # If the answers arrive apart, that of the skipped step hides the error.
            raise error.__context__ or error from None
        return json.loads(await resolved(cursor.fetchone()))


class Psycopg(Adapter):
    transaction = _PsycopgTransaction

    def owns(self, connection: Any) -> bool:
        return isinstance(connection, (psycopg.Connection, psycopg.AsyncConnection))

    def driver(self, connection: Any) -> Driver | None:
        if isinstance(connection, psycopg.Connection):
            return Driver(partial(_execute, connection), is_async=False)
        if isinstance(connection, psycopg.AsyncConnection) or _wraps_async_psycopg(connection):
            return Driver(partial(_execute_async, connection), is_async=True)
        return None

    def size_of(self, pool: Any) -> int | None:
        return pool.max_size or None

    def may_have_lent(self, pool: Any, driver_connection: Any) -> bool:
        return getattr(driver_connection, "_pool", None) is pool

    def count_waiters(self, pool: Any) -> int:
        # In some versions, `get_stats` also counts those that have given up.
        return sum(not waiter.error for waiter in tuple(pool._waiting))

    def is_sync_pool(self, source: object) -> bool:
        return is_instance(source, "psycopg_pool", "ConnectionPool")

    def is_async_pool(self, source: object) -> bool:
        return is_instance(source, "psycopg_pool", "AsyncConnectionPool")

    async def checkout(self, stack: AsyncExitStack, pool: Any) -> Any:
        # An async pool cannot be opened at import, before the worker's event loop runs.
        if pool.closed:
            await resolved(pool.open())
        return pool.connection()

    async def close_idle(self, pool: Any) -> None:
        if hasattr(pool, "drain"):
            await resolved(pool.drain())

    def is_pool_exhausted(self, error: BaseException) -> bool:
        # Django wraps the pool's exception.
        return any(is_instance(e, "psycopg_pool", "PoolTimeout", "TooManyRequests") for e in (error, error.__cause__))
