"""SQLAlchemy's sessions, connections and engines, on any driver."""

from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from functools import partial
from typing import Any

from .._common.exceptions import causes
from .asyncpg import Asyncpg, MaybeOldAsyncpg, OldAsyncpg
from .base import Adapter, Driver, enter, is_instance, reserve, resolved


def is_scoped_session(candidate: object) -> bool:
    """Return whether this is one of SQLAlchemy's registries, whose call returns the current session."""
    return is_instance(candidate, "sqlalchemy.orm", "scoped_session") or is_instance(
        candidate, "sqlalchemy.ext.asyncio", "async_scoped_session"
    )


def is_sqlalchemy(candidate: object) -> bool:
    """Return whether this is a session or a connection of SQLAlchemy."""
    return (
        is_instance(candidate, "sqlalchemy.orm", "Session")
        or is_instance(candidate, "sqlalchemy.engine", "Connection")
        or is_instance(candidate, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection")
        or is_scoped_session(candidate)
    )


# Through SQLAlchemy, never on its driver's connection: with asyncpg, the transaction would not have begun yet.
def _execute(connection: Any, sql: str, argument: str) -> Any:
    with _sqlalchemy_statement(sql) as statement:
        return connection.scalar(statement, {"argument": argument})


async def _execute_async(connection: Any, sql: str, argument: str) -> Any:
    with _sqlalchemy_statement(sql) as statement:
        return await connection.scalar(statement, {"argument": argument})


@contextmanager
def _sqlalchemy_statement(sql: str) -> Iterator[object]:
    """Yield the statement, and keep its parameter, which has the payload, out of the text of an error."""
    import sqlalchemy.exc

    try:
        yield sqlalchemy.text(sql.replace("$1", ":argument"))
    except sqlalchemy.exc.StatementError as error:
        error.hide_parameters = True
        raise


def _bind(session: Any) -> Any:
    """Return what runs a session's plain SQL. A session with only `binds` gets their engine for that."""
    import sqlalchemy.exc

    try:
        return session.get_bind()
    except sqlalchemy.exc.UnboundExecutionError:
        # The attribute is private before SQLAlchemy 2.1.
        binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
        if len(engines := set(binds.values())) != 1:
            raise TypeError("give the sessions of `once` the engine of the worker's database as `bind`") from None
        session.bind = engines.pop()
        return session.bind


def _connection_of(session: Any, **options: Any) -> Any:
    # It may have `autobegin=False`.
    if not session.in_transaction():
        session.begin()
    return session.connection(**options)


def _refuse(*_: object, **__: object) -> None:
    raise RuntimeError("the attempt has ended, so `tx` cannot be used any more")


class _SqlAlchemyTransaction(MaybeOldAsyncpg):
    _is_cut = False

    def pool_to_ask(self) -> object:
        owner = _sync_owner(self.connection)
        if not hasattr(owner, "flush"):
            return None
        # A function may give the same session again.
        if owner.get_bind is _refuse:
            del owner.get_bind
        engine, begun = _bind(owner), owner.get_transaction()
        return None if begun and getattr(begun, "_connections", True) else engine

    async def connect(self) -> None:
        if self.driver.is_async:
            await self.connection.run_sync(self._connect)
            self._old_asyncpg = OldAsyncpg.of(self.driver_connection())
        else:
            self._connect(self.connection)

    def _connect(self, owner: Any) -> None:
        """`owner` is a `Session` or a `Connection`."""
        is_session, was_open = hasattr(owner, "flush"), owner.in_transaction()
        connection = _connection_of(owner) if is_session else owner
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
                connection = _connection_of(owner, execution_options=options)
            else:
                owner.execution_options(**options)
        self.is_nested = is_session and owner.bind is connection
        self._owner = owner
        self._root = owner.get_transaction() or owner.begin()
        self._pooled = connection.connection

    def driver_connection(self) -> Any:
        return self._pooled.driver_connection if self._pooled.is_valid else None

    def cut(self) -> None:
        self._is_cut = True
        super().cut()

    def cut_for_good(self) -> None:
        self.cut()
        if hasattr(self._owner, "flush"):
            self._owner.get_bind = _refuse

    def take_back(self) -> bool:
        if (below := self.driver_connection()) is not None:
            # A `NullPool` may have it from a pool of the driver.
            _adapter_below(below).take_back(below)
            self._pooled.detach()
        return True

    @contextmanager
    def around_handler(self) -> Iterator[None]:
        from sqlalchemy import event

        def listen(target: object, name: str, listener: Callable[..., None]) -> None:
            event.listen(target, name, listener)
            listeners.callback(event.remove, target, name, listener)

        def refuse_if_cut(*_: object) -> None:
            if self._is_cut:
                _refuse()

        def before_commit(_: object) -> None:
            refuse_if_cut()
            self.has_committed_another |= self.has_ended()

        def watch(connection: object) -> None:
            listen(connection, "commit", before_commit)
            listen(connection, "before_cursor_execute", refuse_if_cut)

        def after_begin(_: object, __: object, connection: object) -> None:
            if self.has_ended() and not event.contains(connection, "commit", before_commit):
                watch(connection)

        with ExitStack() as listeners:
            if hasattr(self._owner, "flush"):
                listen(self._owner, "after_begin", after_begin)
            else:
                watch(self._owner)
            yield

    def has_ended(self) -> bool:
        return self._owner.get_transaction() is not self._root

    async def join(self) -> str:
        self._owner = _sync_owner(self.connection)
        if hasattr(self._owner, "flush"):
            _bind(self._owner)
        self._root = self._owner.get_transaction()
        return await super().join()

    async def flush(self) -> None:
        if hasattr(self.connection, "flush"):
            await resolved(self.connection.flush())

    async def savepoint(self, stack: AsyncExitStack) -> None:
        await enter(stack, self.connection.begin_nested())


def hide_parameters(error: BaseException) -> None:
    """Keep the parameters of SQLAlchemy's statements, which come from the payload, out of the text of an exception."""
    seen: set[int] = set()
    left: list[Any] = [error]
    while left:
        if (one := left.pop()) is not None and id(one) not in seen:
            seen.add(id(one))
            if is_instance(one, "sqlalchemy.exc", "StatementError"):
                one.hide_parameters = True
            left += [one.__cause__, one.__context__, *causes(one)]


def unscoped(connection: Any) -> Any:
    """Return the current session of a registry, and anything else as it is."""
    return connection() if is_scoped_session(connection) else connection


def _sync_owner(connection: Any) -> Any:
    """Return the plain `Session` or `Connection`."""
    owner = unscoped(connection)
    return getattr(owner, "sync_session", None) or getattr(owner, "sync_connection", owner)


def _adapter_below(driver_connection: object) -> Adapter:
    return Asyncpg() if Asyncpg().owns(driver_connection) else Adapter()


def may_follow_ended_block(error: Exception) -> bool:
    """Return whether this is how SQLAlchemy refuses statements in the block of an ended transaction."""
    return is_instance(error, "sqlalchemy.exc", "InvalidRequestError")


class SqlAlchemy(Adapter):
    transaction = _SqlAlchemyTransaction

    def owns(self, connection: Any) -> bool:
        return is_sqlalchemy(connection)

    def driver(self, connection: Any) -> Driver:
        if is_instance(connection, "sqlalchemy.ext.asyncio", "AsyncSession", "async_scoped_session", "AsyncConnection"):
            return Driver(partial(_execute_async, connection), is_async=True)
        return Driver(partial(_execute, connection), is_async=False)

    def is_idle(self, connection: Any) -> bool:
        owner = _sync_owner(connection)
        below = (owner.connection() if hasattr(owner, "flush") else owner).connection.driver_connection
        return _adapter_below(below).is_idle(below)

    def cut(self, driver_connection: Any) -> None:
        _adapter_below(driver_connection).cut(driver_connection)

    def is_closed(self, driver_connection: Any) -> bool:
        return _adapter_below(driver_connection).is_closed(driver_connection)

    def fileno(self, driver_connection: Any) -> int:
        return _adapter_below(driver_connection).fileno(driver_connection)

    def backend_pid(self, driver_connection: Any) -> int:
        return _adapter_below(driver_connection).backend_pid(driver_connection)

    def pool_below(self, source: Any) -> object:
        return None if callable(source) else source.pool

    def size_of(self, pool: Any) -> int | None:
        overflow = getattr(pool, "_max_overflow", -1)
        return pool.size() + overflow if overflow >= 0 else None

    def count_waiters(self, pool: Any) -> int:
        queue = pool._pool
        return len(queue.not_empty._waiters if hasattr(queue, "not_empty") else vars(queue)["_queue"]._getters)

    def is_sync_pool(self, source: object) -> bool:
        is_engine = is_instance(source, "sqlalchemy.engine", "Engine")
        return is_engine or is_instance(source, "sqlalchemy.orm", "sessionmaker", "scoped_session")

    def is_async_pool(self, source: object) -> bool:
        if is_instance(source, "sqlalchemy.ext.asyncio", "AsyncEngine", "async_sessionmaker", "async_scoped_session"):
            return True
        # A plain `sessionmaker` can have `class_=AsyncSession`.
        return self.is_sync_pool(source) and hasattr(getattr(source, "class_", None), "__aenter__")

    async def checkout(self, stack: AsyncExitStack, pool: Any) -> Any:
        if is_scoped_session(pool):
            reserve(stack, pool())
            stack.push_async_callback(lambda: resolved(pool.remove()))
        return pool() if callable(pool) else pool.connect()

    def is_pool_exhausted(self, error: BaseException) -> bool:
        return is_instance(error, "sqlalchemy.exc", "TimeoutError")
