"""Begins and ends the transaction of `once` with each driver.

The coroutines here also serve drivers that are not async. They then never suspend, so they need no event loop.
"""

import inspect
import json
from contextlib import AsyncExitStack, ExitStack, suppress
from typing import Any

import psycopg
from psycopg.rows import scalar_row

from .connections import driver_of, for_cursor, is_django, is_idle, is_instance, is_scoped_session, is_sqlalchemy
from .old_asyncpg import OldAsyncpg
from .worker_connection import shut_down_socket

Statement = tuple[str, str]
"""The SQL and the argument of `Driver.fetch`."""

NO_OPERATION: Statement = ("SELECT CAST($1 AS text)", "null")
ASSIGN_ID: Statement = ("SELECT to_json(pg_current_xact_id()::text || CAST($1 AS text))::text", "")
STATUS = "SELECT to_json(pg_xact_status(CAST($1 AS text)::xid8))::text"


async def resolved(value: Any) -> Any:
    """Return the result of a call that may be async."""
    return await value if inspect.isawaitable(value) else value


async def enter(stack: AsyncExitStack, manager: Any) -> Any:
    """Enter a context manager that may be async."""
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


class Transaction:
    """A transaction on a connection or session of the library's user."""

    is_nested = False
    """Whether a block of the user surrounds the transaction. Only the end of that block can commit."""
    is_commit_sent = False
    source: object = None
    _old_asyncpg: OldAsyncpg | None = None

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.driver = driver_of(connection, "once")

    async def connect(self) -> None:
        """Wait for the connection, if an ORM takes it from its pool only at the first use."""

    async def begin(self, first: Statement) -> Any:
        """Begin, and return the result of the first statement."""
        await self._begin()
        return await self._fetch(first)

    async def join(self) -> str:
        """Take the open transaction of a test instead of beginning one, and return its id."""
        return str(await self._fetch(ASSIGN_ID))

    async def status_of(self, transaction_id: str) -> str:
        """Return the result of `pg_xact_status`."""
        return str(await self._fetch((STATUS, transaction_id)))

    def has_ended(self) -> bool:
        """Return whether the driver knows that the handler has committed or rolled back."""
        return is_idle(self.connection)

    async def flush(self) -> None:
        """Send the changes that an ORM holds."""

    async def commit(self, last: Statement) -> None:
        """Commit if the last statement succeeds, which it cannot in an aborted transaction."""
        await self._fetch(last)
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
        connection = self.driver_connection()
        if is_instance(connection, "asyncpg", "Connection"):
            # It refuses if the connection is back in its pool.
            with suppress(Exception):
                connection.terminate()
        elif connection is not None:
            shut_down_socket(connection)
        if self._old_asyncpg:
            self._old_asyncpg.end_waits()

    async def _begin(self) -> None:
        """By default, the driver begins at the first statement."""

    async def _commit(self) -> None:
        await resolved(self.connection.commit())

    async def _fetch(self, statement: Statement) -> Any:
        return await resolved(self.driver.fetch(*statement, lambda answer: answer))


class _Psycopg(Transaction):
    async def begin(self, first: Statement) -> Any:
        self._was_open = not is_idle(self.connection)
        # psycopg waits for the answer to its own BEGIN. Switching autocommit on would save that round trip, but would
        # store what a handler writes after a rollback.
        if self._was_open or not self.connection.autocommit:
            return await self._fetch(first)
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
        await self._fetch(NO_OPERATION)
        await super().savepoint(stack)

    async def _send_together(self, *steps: str | Statement) -> Any:
        """Send a command and a statement in one round trip, and return the result of the statement."""
        cursor = self.connection.cursor(row_factory=scalar_row)
        try:
            async with AsyncExitStack() as stack:
                if psycopg.Pipeline.is_supported():
                    await enter(stack, self.connection.pipeline())
                for step in steps:
                    if isinstance(step, str):
                        await resolved(self.connection.execute(step, prepare=False))
                    else:
                        await resolved(cursor.execute(for_cursor(cursor, step[0]), [step[1]]))
        except psycopg.errors.PipelineAborted as error:
            # If the answers arrive apart, that of the skipped step hides the error.
            raise error.__context__ or error from None
        return json.loads(await resolved(cursor.fetchone()))


class _Psycopg2(Transaction):
    async def _begin(self) -> None:
        self._had_autocommit = self.connection.autocommit
        if self._had_autocommit:
            self.connection.autocommit = False

    async def _commit(self) -> None:
        self.connection.commit()
        self.connection.autocommit = self._had_autocommit

    async def rollback(self) -> None:
        self.connection.rollback()
        self.connection.autocommit = self._had_autocommit

    async def savepoint(self, stack: AsyncExitStack) -> None:
        cursor = stack.enter_context(self.connection.cursor())
        cursor.execute("SAVEPOINT queen_once")

        def end(error_type: object, *_: object) -> None:
            if error_type:
                cursor.execute("ROLLBACK TO queen_once")
            cursor.execute("RELEASE queen_once")

        stack.push(end)


class _Asyncpg(Transaction):
    _block: Any = None

    async def connect(self) -> None:
        self._old_asyncpg = OldAsyncpg.of(self.connection)

    async def _begin(self) -> None:
        self.is_nested = self.connection.is_in_transaction()
        if not self.is_nested:
            # After a plain BEGIN, asyncpg would refuse the handler's own blocks of `transaction()`.
            self._block = self.connection.transaction()
            await self._block.start()

    async def _commit(self) -> None:
        if self._block:
            await self._block.commit()

    async def rollback(self) -> None:
        if self._block:
            await self._block.rollback()


class _SqlAlchemy(Transaction):
    async def connect(self) -> None:
        if self.driver.is_async:
            await self.connection.run_sync(self._connect)
            self._old_asyncpg = OldAsyncpg.of(self.driver_connection())
        else:
            self._connect(self.connection)

    def _connect(self, owner: Any) -> None:
        """`owner` is a `Session` or a `Connection`."""
        is_session, was_open = hasattr(owner, "flush"), owner.in_transaction()
        connection = owner.connection() if is_session else owner
        if getattr(connection.connection.dbapi_connection, "autocommit", False):
            if was_open:
                raise TypeError(
                    "`once` needs a transaction, but `begin` opens none on an engine with AUTOCOMMIT; "
                    "pass the engine or the sessionmaker itself"
                )
            # SQLAlchemy restores the level when the connection returns to its pool.
            options = {"isolation_level": "READ COMMITTED"}
            if is_session:
                owner.rollback()
                connection = owner.connection(execution_options=options)
            else:
                owner.execution_options(**options)
        self.is_nested = is_session and owner.bind is connection
        self._owner = owner
        self._root = owner.get_transaction() or owner.begin()
        self._pooled = connection.connection

    def driver_connection(self) -> Any:
        return self._pooled.driver_connection if self._pooled.is_valid else None

    def has_ended(self) -> bool:
        return self._owner.get_transaction() is not self._root

    async def join(self) -> str:
        owner = self.connection() if is_scoped_session(self.connection) else self.connection
        self._owner = getattr(owner, "sync_session", None) or getattr(owner, "sync_connection", owner)
        self._root = self._owner.get_transaction()
        return await super().join()

    async def flush(self) -> None:
        if hasattr(self.connection, "flush"):
            await resolved(self.connection.flush())

    async def savepoint(self, stack: AsyncExitStack) -> None:
        await enter(stack, self.connection.begin_nested())


class _Django(Transaction):
    async def connect(self) -> None:
        self.connection.ensure_connection()
        self._raw = self.connection.connection

    def driver_connection(self) -> Any:
        return self._raw

    async def _begin(self) -> None:
        self._block = ExitStack()
        self.is_nested = not self.connection.get_autocommit()
        self._block.enter_context(self._atomic())
        # The handler's own functions for `on_commit` follow, and may take any time.
        self.connection.on_commit(lambda: setattr(self, "_raw", None))

    async def _commit(self) -> None:
        self._block.close()

    async def rollback(self) -> None:
        if not self.is_commit_sent:
            self.connection.set_rollback(True)
            self._block.close()

    async def savepoint(self, stack: AsyncExitStack) -> None:
        stack.enter_context(self._atomic())

    def _atomic(self) -> Any:
        from django.db import transaction

        return transaction.atomic(using=self.connection.alias)


def transaction_on(connection: Any, *, is_async: bool) -> Transaction:
    """Raise `TypeError` unless this is a connection or a session that suits the handler."""
    kind: type[Transaction] = _Psycopg
    if is_sqlalchemy(connection):
        kind = _SqlAlchemy
    elif is_django(connection):
        kind = _Django
    elif is_instance(connection, "asyncpg", "Connection"):
        kind = _Asyncpg
    elif is_instance(connection, "psycopg2.extensions", "connection"):
        kind = _Psycopg2
    transaction = kind(connection)
    check_async(source=transaction.driver.is_async, handler=is_async)
    return transaction


def check_async(*, source: bool, handler: bool) -> None:
    """Raise `TypeError` if only one of the two is async."""
    if source and not handler:
        raise TypeError("the source of `once` is async, so the handler needs `async def`")
    if handler and not source:
        raise TypeError("the source of `once` is not async, and would block the event loop; use a handler with `def`")
