"""What `once` does with its pool, its sessions and its forks. `tests/workers/neighbours` has the whole stories."""

import asyncio
import os
import socket
import stat
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from typing import Any
from uuid import uuid4

import django.db
import psycopg
import pytest
import sqlalchemy
from django.db.backends.signals import connection_created
from psycopg.conninfo import make_conninfo
from sqlalchemy.orm import sessionmaker

from conftest import URL, drain, running, value, wait_for, wait_until_settled
from once_sources import KINDS, Source, execute, main_or_long, open_source
from queen_jobs import Fatal, Subscriber, Worker, cancel, current_job, job, once, publish
from queen_jobs._drivers.base import resolved
from queen_jobs._once.pool import Borrower, _records
from queen_jobs._once.sources import transaction_on
from test_once import BLOCKED_SESSIONS, NO_RETRY, TWICE, book, booked, dead_letters, ledger, mark  # noqa: F401

LEDGER_LOCKS = """
SELECT count(*) FROM pg_locks l JOIN pg_database d ON d.oid = l.database
 WHERE datname = current_database() AND relation = 'ledger'::regclass"""


@pytest.fixture(autouse=True)
def quick_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("queen_jobs._once.watchdog.CHECK_INTERVAL", 0.1)


@pytest.fixture(autouse=True)
def forget_refusals() -> Iterator[None]:
    yield
    _records.clear()


@pytest.mark.parametrize("kind", main_or_long(KINDS))
async def test_a_stale_connection_costs_no_attempt(kind, database, queue):
    async def body(entry: str, tx: Any) -> None:
        await book(entry, tx)
        await execute(tx, "INSERT INTO ledger VALUES ('pid', pg_backend_pid())")

    async with open_source(kind) as source:
        task = job(queue, retry=NO_RETRY)(source.once(body))
        async with running(Worker(task, concurrency=1)):
            for entry in "ab":
                database.execute("SELECT pg_terminate_backend(n, 60000) FROM ledger")
                task.enqueue(database, entry)
                await wait_until_settled(database, queue)
    assert booked(database) == ["a", "b", "pid", "pid"]


async def test_a_refused_connection_gives_the_job_back_and_is_reported(database, queue, attempts, monkeypatch):
    monkeypatch.setattr("queen_jobs._once.watchdog.LONG_WAIT_TIME", 0.2)
    monkeypatch.setattr("queen_jobs._worker.heartbeat.PERIOD", 0.1)
    source = Source(lambda: psycopg.connect(URL, user="mistyped"), is_async=False)
    task = job(queue, retry=NO_RETRY)(source.once(book))
    task.enqueue(database, "a")
    async with running(Worker(task)):
        await wait_for(lambda: value(database, "SELECT count(*) FROM queen.problems() WHERE description ~ 'mistyped'"))
    assert {one.outcome for one in attempts} == {"given_back"}


async def test_a_closed_pool_is_a_failure_of_the_program(database, queue):
    async with open_source("psycopg pool") as source:
        task = job(queue, retry=NO_RETRY)(source.once(book))
    task.enqueue(database, "a")
    await drain(database, Worker(task))
    assert "closed" in dead_letters(database, queue)[0]


@pytest.mark.parametrize("kind", main_or_long(KINDS))
async def test_a_handler_that_hangs_loses_its_connection_and_gets_no_other(kind, database, queue):
    has_begun, gate, has_ended = threading.Event(), threading.Event(), threading.Event()

    async def body(entry: str, tx: Any) -> None:
        await book(entry, tx)
        if entry == "late":
            has_begun.set()
            while not gate.is_set():
                with suppress(asyncio.CancelledError):
                    await resolved((asyncio.sleep if source.is_async else time.sleep)(0.01))
            for step in [lambda: tx.rollback(), lambda: book(entry, tx), lambda: tx.commit()] * 3:
                with suppress(Exception):
                    await resolved(step())
            has_ended.set()

    async with open_source(kind) as source:
        task = job(queue, retry=NO_RETRY)(source.once(body))
        late = task.enqueue(database, "late")
        async with running(Worker(task)):
            try:
                await wait_for(has_begun.is_set)
                cancel(database, queue, late)
                await wait_for(lambda: not value(database, LEDGER_LOCKS))
                task.enqueue(database, "next")
                await wait_until_settled(database, queue)
            finally:
                gate.set()
            await wait_for(has_ended.is_set)
    assert booked(database) == ["next"]


@pytest.mark.parametrize("cause", ["cancel", "shutdown"])
async def test_a_session_that_does_not_notice_the_cut_is_ended(cause, database, queue):
    lock = f"SELECT pg_advisory_lock({database.info.backend_pid})"
    database.execute(lock)

    async def body(_: None, tx: Any) -> None:
        await execute(tx, lock)

    url = make_conninfo(URL, options="-c client_connection_check_interval=1h")
    async with open_source("psycopg pool", url) as source:
        task = job(queue)(source.once(body))
        job_id = task.enqueue(database, None)
        async with running(Worker(task, grace=0)):
            await wait_for(lambda: value(database, BLOCKED_SESSIONS))
            if cause == "cancel":
                cancel(database, queue, job_id)
                await wait_for(lambda: not value(database, BLOCKED_SESSIONS))
        await wait_for(lambda: not value(database, BLOCKED_SESSIONS))


@pytest.mark.parametrize("shares_pool", [True, False])
async def test_two_functions_for_one_pool_share_the_transaction(shares_pool, database, queue):
    async with open_source("psycopg pool", size=2) as source, open_source("psycopg pool") as other:
        helper = Source(lambda: (source if shares_pool else other).given, is_async=False).once(book)

        @job(queue, retry=TWICE)
        @once(lambda: source.given)
        def task(tx: Any) -> None:
            helper("a")
            assert current_job().attempt == 2

        task.enqueue(database)
        await drain(database, Worker(task))
    assert booked(database) == (["a"] if shares_pool else ["a", "a"])


@pytest.mark.parametrize("kind", ["sqlalchemy psycopg engine", "async sqlalchemy asyncpg sessionmaker"])
async def test_a_commit_after_a_rollback_is_an_early_commit(kind, database, queue):
    async def body(entry: str, tx: Any) -> None:
        await resolved(tx.rollback())
        await book(entry, tx)
        if entry == "committed":
            await resolved(tx.commit())
        raise ValueError

    async with open_source(kind) as source:
        task = job(queue, retry=TWICE)(source.once(body))
        task.enqueue_many(database, [{"event": "committed"}, {"event": "undone"}])
        await drain(database, Worker(task))
    assert booked(database) == ["committed"]
    assert sorted("committed early" in error for error in dead_letters(database, queue)) == [False, True]


async def test_sessions_need_neither_a_default_engine_nor_autobegin(database, queue):
    table = sqlalchemy.Table("ledger", sqlalchemy.MetaData())
    async with open_source("sqlalchemy psycopg engine") as source:
        makers = {"a": sessionmaker(source.given, autobegin=False), "b": sessionmaker(binds={table: source.given})}
        tasks = [job(queue, name=n, retry=NO_RETRY)(Source(makers[n], is_async=False).once(book)) for n in makers]
        for task in tasks:
            task.enqueue(database, task.name)
        await drain(database, Worker(*tasks))
    assert booked(database) == ["a", "b"]


async def test_a_deferred_trigger_runs_as_the_role_that_the_handler_has_taken(database, queue):
    role = f"customer_{uuid4().hex}"
    database.execute(f"""
        CREATE ROLE {role}; CREATE TABLE {role} (); GRANT INSERT ON ledger, {role} TO {role};
        CREATE FUNCTION {role}() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO ledger VALUES (current_user); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER t AFTER INSERT ON {role} INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {role}()""")
    async with open_source("psycopg pool") as source:
        task = job(queue, retry=NO_RETRY)(source.once(lambda statements, tx: execute(tx, statements.pop())))
        task.enqueue(database, [f"SET LOCAL ROLE {role}; INSERT INTO {role} DEFAULT VALUES"])
        await drain(database, Worker(task))
    database.execute(f"DROP OWNED BY {role}; DROP ROLE {role}")
    assert booked(database) == [role]


async def test_a_write_to_another_database_of_django_is_named(warnings, monkeypatch):
    def monitor(execute: Any, *arguments: Any) -> Any:
        return execute(*arguments)

    def add_monitor(connection: Any, **_: Any) -> None:
        connection.execute_wrappers.append(monitor)

    def use(handler: Any) -> None:
        try:
            connection_created.connect(add_monitor)
            handler("SELECT 1")
            assert django.db.connection.execute_wrappers == [monitor]
            assert not warnings.text
            handler("DELETE FROM ledger")
        finally:
            connection_created.disconnect(add_monitor)
            django.db.connections.close_all()

    async with open_source("django") as source:
        monkeypatch.setitem(django.db.connections.settings, "default", django.db.connections.settings[URL])
        await asyncio.to_thread(use, source.once(lambda sql, _: execute(django.db.connection, sql)))
    assert "writes to the database `default`" in warnings.text


async def test_a_fork_drops_the_connections(database, queue):
    async def body(entry: str, tx: Any) -> None:
        subprocess.run(["true"], check=True)  # noqa: ASYNC221
        subprocess.run(["true"], check=True, preexec_fn=os.getpid)  # noqa: ASYNC221
        numbers = [tx.fileno(), unrelated.fileno()]
        for _ in range(2):
            if (child := os.fork()) == 0:
                os._exit(sum(stat.S_ISSOCK(os.fstat(number).st_mode) for number in numbers))
            await book(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), tx)  # noqa: ASYNC222

    unrelated, peer = socket.socketpair()
    with unrelated, peer:
        async with open_source("psycopg pool") as source:
            task = job(queue, retry=NO_RETRY)(source.once(body))
            task.enqueue(database, "a")
            await drain(database, Worker(task))
    assert booked(database) == ["1", "1"]


async def test_a_refused_tenant_makes_room_and_stays_reported(database, queue, attempts, monkeypatch):
    def connect() -> Any:
        return psycopg.connect(URL, user="mistyped" if current_job().payload["event"] == "gone" else None)

    monkeypatch.setattr("queen_jobs._once.shortage.OFFER_TIME", 0)
    monkeypatch.setattr("queen_jobs._once.shortage.Shortage.lasts", lambda *_: True)
    monkeypatch.setattr("queen_jobs._once.watchdog.LONG_WAIT_TIME", 3600)
    task = job(queue, retry=NO_RETRY)(Source(connect, is_async=False).once(book))
    task.enqueue(database, "gone")
    async with running(Worker(task, concurrency=1)):
        await wait_for(lambda: attempts)
        task.enqueue(database, "a")
        await wait_for(lambda: booked(database))
        assert _records[id(None)].starved_at > 0


@pytest.mark.parametrize("shares_pool", [True, False])
async def test_a_job_waits_behind_a_function_only_if_that_may_hide_its_pool(shares_pool):
    async with open_source("psycopg pool") as source, open_source("psycopg pool") as other:
        holder, waiter = Borrower(), Borrower()
        with (source if shares_pool else other).given.connection() as connection:
            transaction = transaction_on(connection, is_async=False)
            holder.note_connection(transaction)
            await waiter.wait(transaction.adapter, source.given, is_async=True, check=lambda: None)
            assert (time.monotonic() <= waiter.starves_since()) == shares_pool
        holder.leave()
        waiter.leave()


@pytest.mark.parametrize("kind", main_or_long(kind for kind in KINDS if kind.startswith("async")))
async def test_tasks_that_outlive_a_failed_handler_write_nothing(kind, database, queue):
    gate, pids, tasks = asyncio.Event(), [], []

    async def write_later(entry: str, tx: Any) -> None:
        with suppress(Exception):
            if entry == "busy":
                await execute(tx, "SELECT pg_sleep(100)")
        await gate.wait()
        await book(entry, tx)

    async def body(entry: str, tx: Any) -> None:
        pids.append(await transaction_on(tx, is_async=True).fetch(("SELECT pg_backend_pid() || CAST($1 AS text)", "")))
        if entry == "next":
            gate.set()
            assert all(await asyncio.gather(*tasks, return_exceptions=True))
            return await book(entry, tx)
        tasks.append(asyncio.create_task(write_later(entry, tx)))
        await asyncio.sleep(0.05)
        if entry == "tidy":
            tasks.pop().cancel()
        raise Fatal("its own error")

    async with open_source(kind, size=1) as source:
        task = job(queue, retry=NO_RETRY)(source.once(body))
        async with running(Worker(task)):
            for entry in ("idle", "busy", "tidy", "next"):
                task.enqueue(database, entry)
                await wait_until_settled(database, queue)
    assert (booked(database), pids[2]) == (["next"], pids[3])
    assert ["its own error" in error for error in dead_letters(database, queue)] == [True] * 3


@pytest.mark.parametrize("kind", ["psycopg pool", "async psycopg pool"])
async def test_concurrent_inner_handlers_take_turns(kind, database):
    async def inner_body(entry: str, tx: Any) -> None:
        for step in "12":
            await resolved((asyncio.sleep if source.is_async else time.sleep)(0.02))
            await book(entry + step, tx)
        assert entry != "b"

    async def body(entries: str, _: Any) -> None:
        if source.is_async:
            await asyncio.gather(*map(inner, entries), return_exceptions=True)
            return
        with ThreadPoolExecutor() as threads:
            for entry in entries:
                threads.submit(copy_context().run, inner, entry)

    async with open_source(kind) as source:
        inner = source.once(inner_body)
        await resolved(source.once(body)("abc"))
    assert booked(database) == ["a1", "a2", "c1", "c2"]


async def test_a_batch_gets_fresh_events_if_one_is_done_meanwhile(database, queue):
    async def body(events: list[Any], tx: Any) -> None:
        for event in events:
            await book(event.pop("n", "lost"), tx)
        if len(events) == 2:
            with psycopg.connect(URL) as other:
                mark(other, "event", ids[0], "ledger")

    ids = [publish(database, queue, {"type": "A", "n": n}, key=7) for n in range(2)]
    async with open_source("psycopg pool") as source:
        subscriber = Subscriber(queue, "ledger")
        subscriber.on("A", batch=10)(source.once(body))
        await subscriber.run_until(URL, wait_for(lambda: booked(database)))
    assert booked(database) == ["1"]
