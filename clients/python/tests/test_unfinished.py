"""A function that returns with work left undone does not complete its job."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from typing import Any

import psycopg
import pytest

from conftest import URL, drain, running, value, wait_for
from once_sources import MAIN_KINDS, execute, open_source
from queen_jobs import (
    Deferred,
    Fatal,
    Retry,
    Subscriber,
    Worker,
    current_job,
    flow_state,
    hooks,
    job,
    publish,
    seal_flow,
)
from queen_jobs._drivers.base import resolved
from queen_jobs._once.handler import _run_without_loop
from queen_jobs.testing import capture, deliver

NO_RETRY = Retry(attempts=1)


@pytest.fixture
def rows(database: psycopg.Connection, queue: str) -> Callable[[], list[int]]:
    """Create a table with the name of the queue, and return what reads it."""
    database.execute(f'CREATE TABLE "{queue}" (n int)')
    return lambda: sorted(n for (n,) in database.execute(f'TABLE "{queue}"'))


async def until_told(*, is_async: bool) -> None:
    while not current_job().should_stop:
        await resolved((asyncio.sleep if is_async else time.sleep)(0.005))


def as_function(body: Callable[[], Any], *, is_async: bool) -> Any:
    return body if is_async else lambda: _run_without_loop(body())


def history(attempts: list[hooks.Attempt]) -> list[tuple[str, int, int]]:
    return [(one.outcome, one.job.attempt, one.job.message.deliveries) for one in attempts]


GIVEN_BACK_THEN_DONE = [("given_back", 1, 1), ("done", 1, 1)]


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_member_that_obeys_a_shutdown_runs_again_and_its_flow_waits(
    is_async: bool, database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt]
) -> None:
    async def export() -> str:
        started.append(True)
        if attempts:
            return "all"
        await until_told(is_async=is_async)
        return "a part"

    started: list[bool] = []
    task = job(queue, retry=NO_RETRY, keep_result=True)(as_function(export, is_async=is_async))
    flow_id = job(f"{queue}-last")(lambda: None).open_flow(database)
    job_id = task.with_options(flow=flow_id).enqueue(database)
    seal_flow(database, flow_id)
    async with running(Worker(task, grace=600)):
        await wait_for(lambda: started)
    result = task.result(database, job_id)
    assert (result.state, result.has_value, flow_state(database, flow_id).unfinished) == ("waiting", False, 1)
    await drain(database, Worker(task))
    assert (history(attempts), task.result(database, job_id).value) == (GIVEN_BACK_THEN_DONE, "all")


async def test_at_a_shutdown_a_job_can_still_finish_complete_defer_or_fail(
    database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt]
) -> None:
    @job(queue, retry=NO_RETRY)
    def task(end: str) -> None:
        assert not current_job().should_stop
        started.append(end)
        if end == "finishes":
            while not attempts:
                time.sleep(0.005)
            # As a log or an error tracker does.
            repr(current_job())
            return
        _run_without_loop(until_told(is_async=False))
        if end != "completes":
            raise Deferred("shutdown", after=0) if end == "defers" else ValueError
        with psycopg.connect(URL) as connection:
            current_job().complete(connection)

    started: list[str] = []
    ids = {end: task.enqueue(database, end) for end in ("finishes", "completes", "defers", "fails")}
    async with running(Worker(task, grace=600)):
        await wait_for(lambda: len(started) == len(ids))
    assert [task.result(database, one).outcome for one in ids.values()] == ["completed", "completed", None, "dead"]
    assert sorted(one.outcome for one in attempts) == ["dead", "deferred", "done", "done"]


@pytest.mark.parametrize("kind", MAIN_KINDS)
async def test_once_rolls_back_a_handler_that_obeys_a_shutdown(
    kind: str, database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt], rows: Any
) -> None:
    async def export(count: int, tx: Any) -> None:
        for n in range(count):
            if current_job().should_stop:
                return
            await execute(tx, f'INSERT INTO "{queue}" VALUES ({n})')
            if not started:
                started.append(True)
                await until_told(is_async=source.is_async)

    started: list[bool] = []
    async with open_source(kind) as source:
        task = job(queue, retry=NO_RETRY)(source.once(export))
        task.enqueue(database, 3)
        async with running(Worker(task, grace=600)):
            await wait_for(lambda: started)
        assert rows() == []
        await drain(database, Worker(task))
    assert (history(attempts), rows()) == (GIVEN_BACK_THEN_DONE, [0, 1, 2])


@pytest.mark.parametrize("ordered", [False, True])
@pytest.mark.parametrize("has_once", [False, True])
async def test_a_batch_whose_handler_obeys_a_shutdown_comes_again_whole(
    ordered: bool, has_once: bool, database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt]
) -> None:
    async def handle(events: list[Any], _: object) -> None:
        batches.append([event["n"] for event in events])
        if not attempts:
            await until_told(is_async=True)

    async def plain(events: list[Any]) -> None:
        await handle(events, None)

    batches: list[list[int]] = []
    for n in range(3):
        publish(database, queue, {"type": "Paid", "n": n}, key=7)
    async with open_source("async psycopg pool") as source:
        subscriber = Subscriber(queue, "ledger", ordered=ordered, until_empty=True, grace=600)
        subscriber.on("Paid", batch=3, retry=NO_RETRY)(source.once(handle) if has_once else plain)
        await subscriber.run_until(URL, wait_for(lambda: batches))
        await subscriber.run_until(URL, asyncio.sleep(60))
    assert (history(attempts), batches) == (GIVEN_BACK_THEN_DONE, [[0, 1, 2]] * 2)


@pytest.mark.parametrize("has_once", [False, True])
@pytest.mark.parametrize("cause", ["shutdown", "end of the program", "lost lease", "time limit"])
async def test_swallowing_a_cancellation_completes_nothing(
    cause: str, has_once: bool, database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt], rows: Any
) -> None:
    async def body(_: None, tx: Any) -> None:
        if tx:
            await execute(tx, f'INSERT INTO "{queue}" VALUES (1)')
        started.append(current_job())
        with suppress(BaseException):
            await asyncio.Event().wait()

    async def plain(event: None) -> None:
        await body(event, None)

    started: list[Any] = []
    async with open_source("async psycopg pool") as source:
        timeout = 0.5 if cause == "time limit" else None
        task = job(queue, retry=NO_RETRY, timeout=timeout)(source.once(body) if has_once else plain)
        job_id = task.enqueue(database, None)
        stop, before = asyncio.Event(), asyncio.all_tasks()
        worker = asyncio.create_task(Worker(task, grace=0).run_until(URL, stop.wait()))
        await wait_for(lambda: started or attempts)
        if cause == "lost lease":
            database.execute("SELECT queen.cancel(%s, %s)", [queue, job_id])
        for one in asyncio.all_tasks() - before if cause == "end of the program" else ():
            one.cancel()
        await wait_for(lambda: attempts or cause == "shutdown")
        stop.set()
        with suppress(asyncio.CancelledError):
            await worker
    assert [one.outcome for one in attempts] == ["dead" if cause == "time limit" else "given_back"]
    stored = {"time limit": "dead", "lost lease": "cancelled"}.get(cause)
    assert (task.result(database, job_id).outcome, rows()) == (stored, [])


@pytest.mark.parametrize(("completes", "outcome"), [(False, "dead"), (True, "done")])
async def test_blocking_the_loop_beyond_the_time_limit_fails_unless_the_job_is_completed(
    completes: bool, outcome: str, database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt]
) -> None:
    @job(queue, retry=NO_RETRY, timeout=0.01)
    async def slow() -> None:
        if completes:
            current_job().complete(database)
        time.sleep(0.02)  # noqa: ASYNC251

    slow.enqueue(database)
    await drain(database, Worker(slow))
    assert [one.outcome for one in attempts] == [outcome]


def lines() -> Iterator[int]:
    yield 1


async def async_lines() -> AsyncIterator[int]:
    yield 1


def used_lines() -> Iterator[int]:
    list(used := lines())
    return used


RETURNED: dict[str, Callable[[], object]] = {
    "generator": lines,
    "async generator": async_lines,
    "coroutine": lambda: asyncio.sleep(0),
    "used generator": used_lines,
}


@pytest.mark.parametrize("form", ["plain", "keep_result", "once"])
async def test_work_that_is_returned_instead_of_run_is_a_dead_letter(
    form: str, database: psycopg.Connection, queue: str, rows: Any
) -> None:
    async def body(kind: str, tx: Any) -> object:
        await execute(tx, f'INSERT INTO "{queue}" VALUES (1)')
        return RETURNED[kind]()

    async def plain(kind: str) -> object:
        return RETURNED[kind]()

    async with open_source("async psycopg pool") as source:
        task = job(queue, keep_result=form == "keep_result")(source.once(body) if form == "once" else plain)
        ids = [task.enqueue(database, kind) for kind in RETURNED]
        await drain(database, Worker(task))
    assert [task.result(database, one).outcome for one in ids] == ["dead", "dead", "dead", "completed"]
    assert value(database, "SELECT bool_and(error ~ 'code has not run') FROM queen.dlq(%s)", queue)
    assert rows() == [1] * (form == "once")


def test_the_test_helpers_refuse_a_generator_that_has_not_run() -> None:
    subscriber = Subscriber("q", "g")
    subscriber.on("Paid")(lambda _: lines())
    with pytest.raises(Fatal, match="has not run"):
        deliver(subscriber, {"type": "Paid"})
    with capture() as jobs:
        job("q")(lambda: lines()).enqueue(jobs.connection)
        with pytest.raises(Fatal, match="has not run"):
            jobs.run()
