"""Django's connections, on psycopg 2 or 3."""

from contextlib import AsyncExitStack, ExitStack
from functools import partial
from typing import Any

from .base import Adapter, Driver, Transaction, is_instance
from .psycopg2 import execute_on_cursor


def _execute(connection: Any, sql: str, argument: str) -> Any:
    if connection.vendor != "postgresql":
        raise TypeError(f"jobs need PostgreSQL, but Django's database `{connection.alias}` is {connection.vendor}")
    return execute_on_cursor(connection, sql, argument)


def is_django(candidate: Any) -> bool:
    """Return whether this is a database connection of Django."""
    return (
        is_instance(candidate, "django.utils.connection", "ConnectionProxy")
        or is_instance(candidate, "django.db.backends.base.base", "BaseDatabaseWrapper")
    ) and hasattr(candidate, "vendor")


class _DjangoTransaction(Transaction):
    def pool_to_ask(self) -> object:
        return getattr(self.connection, "pool", None) if self.connection.connection is None else None

    async def connect(self) -> None:
        if self.adapter.is_closed(self.connection.connection) and not self.connection.in_atomic_block:
            self.connection.close()
        self.connection.ensure_connection()
        self._raw = self.connection.connection
        # `django.db.connection` is a proxy, which would give the watchdog's thread another connection.
        self._wrapper = self.connection.ops.connection

    def driver_connection(self) -> Any:
        return self._raw if self._wrapper.connection is self._raw else None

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


class Django(Adapter):
    transaction = _DjangoTransaction

    def owns(self, connection: Any) -> bool:
        return is_django(connection)

    def driver(self, connection: Any) -> Driver:
        return Driver(partial(_execute, connection), is_async=False)

    def is_idle(self, connection: Any) -> bool:
        return super().is_idle(connection.connection)
