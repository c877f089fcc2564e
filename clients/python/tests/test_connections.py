"""Which connections the library accepts. Each one either takes part in the caller's transaction, or is refused."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Any

import django.conf
import django.db
import psycopg
import psycopg2
import pytest
import sqlalchemy
from psycopg.conninfo import conninfo_to_dict
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sqlalchemy.orm import Session

from conftest import URL, value
from queen_jobs import current_job, job

PARAMETERS = conninfo_to_dict(URL)

django.conf.settings.configure(
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql", "NAME": PARAMETERS["dbname"], "OPTIONS": PARAMETERS}
    }
)


@job("connections")
def task(n: int) -> None: ...


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Close what the test has opened."""
    with ExitStack() as stack:
        stack.callback(django.db.connection.close)
        yield stack


def session(stack: ExitStack, driver: str) -> Session:
    engine = sqlalchemy.create_engine(f"postgresql+{driver}://", connect_args=PARAMETERS)
    stack.callback(engine.dispose)
    return stack.enter_context(Session(engine))


def driver_connection(session: Session) -> Any:
    """Return the connection that the README names."""
    return session.connection().connection.driver_connection


def stored(database: psycopg.Connection, queue: str) -> Any:
    return value(database, "SELECT array_agg(payload -> 'payload' -> 'n') FROM queen.messages(%s)", queue)


REFUSED: dict[str, Callable[[ExitStack], Any]] = {
    "psycopg2": lambda stack: stack.enter_context(closing(psycopg2.connect(URL))),
    "psycopg2 in SQLAlchemy": lambda stack: driver_connection(session(stack, "psycopg2")),
    "SQLAlchemy's session": lambda stack: session(stack, "psycopg"),
    "SQLAlchemy's connection": lambda stack: session(stack, "psycopg").connection(),
    "SQLAlchemy's pooled connection": lambda stack: session(stack, "psycopg").connection().connection,
    "Django's connection": lambda _: django.db.connection,
    "pool": lambda _: ConnectionPool(URL, open=False),
    "async pool": lambda _: AsyncConnectionPool(URL, open=False),
    "cursor": lambda stack: stack.enter_context(psycopg.connect(URL)).cursor(),
    "None": lambda _: None,
    "URL": lambda _: URL,
}


@pytest.mark.parametrize("kind", REFUSED)
def test_what_cannot_store_a_job_is_refused(stack: ExitStack, kind: str) -> None:
    connection = REFUSED[kind](stack)
    for call in (lambda connection: task.enqueue(connection, 1), current_job().complete, current_job().first_time):
        with pytest.raises(TypeError, match="expected a Connection or AsyncConnection of psycopg 3"):
            call(connection)


def test_the_refusal_names_the_type_but_not_the_value() -> None:
    url: Any = "postgresql://ada:secret@localhost/shop"
    with pytest.raises(TypeError, match=r"but got str\.") as refusal:
        task.enqueue(url, 1)
    assert "secret" not in str(refusal.value)


async def test_djangos_connection_is_refused_in_an_event_loop() -> None:
    with pytest.raises(TypeError, match=r"inside transaction\.atomic"):
        task.enqueue(django.db.connection, 1)


def test_a_job_is_part_of_sqlalchemys_transaction(database: psycopg.Connection, queue: str, stack: ExitStack) -> None:
    orm = session(stack, "psycopg")
    for n, end in enumerate([orm.rollback, orm.commit]):
        task.with_options(queue=queue).enqueue(driver_connection(orm), n)
        end()
    assert stored(database, queue) == [1]


@pytest.mark.usefixtures("stack")
def test_a_job_is_part_of_djangos_transaction(database: psycopg.Connection, queue: str) -> None:
    for n, is_undone in enumerate([True, False]):
        with django.db.transaction.atomic():
            task.with_options(queue=queue).enqueue(django.db.connection.connection, n)
            django.db.transaction.set_rollback(is_undone)
    assert stored(database, queue) == [1]


class Wrapper:
    """Passes everything on to a connection."""

    def __init__(self, connection: object) -> None:
        self.connection = connection

    def __getattr__(self, name: str) -> Any:
        return getattr(self.connection, name)


async def test_a_wrapper_of_an_async_connection_is_accepted(database: psycopg.Connection, queue: str) -> None:
    async with await psycopg.AsyncConnection.connect(URL) as connection:
        wrapper: Any = Wrapper(connection)
        await task.with_options(queue=queue).enqueue(wrapper, 1)
    assert stored(database, queue) == [1]
    with pytest.raises(psycopg.OperationalError, match="closed"):
        await task.enqueue(wrapper, 2)
