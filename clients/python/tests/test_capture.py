"""Tests without a worker."""

from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from typing import Any

import psycopg
import pytest

from conftest import URL, value
from queen_jobs import Fatal, cancel, current_job, job
from queen_jobs.testing import capture


@job("captured")
def task(x: Any = None) -> None: ...


def test_no_statement_is_sent_and_the_jobs_of_jobs_run(database: psycopg.Connection, queue: str) -> None:
    seen = []
    with psycopg.connect(URL) as connection:

        @job(queue)
        def count_down(n: int) -> None:
            seen.append((n, current_job().job_id, current_job().first_time(connection)))
            current_job().note(connection, n)
            current_job().complete(connection)
            (count_down.enqueue(connection, n - 1) if n else finish.enqueue(connection))

        @job(queue)
        async def finish() -> None:
            seen.append(current_job().job_type)

        with capture() as jobs:
            job_id = count_down.enqueue(connection, 1)
            assert [(job.name, job.queue, job.payload) for job in jobs] == [("count_down", queue, {"n": 1})]
            assert jobs.run() == 3
        assert (seen[0], seen[1][0], seen[2], jobs) == ((1, job_id, True), 0, "finish", [])
        assert current_job().job_type is None
        assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
        count_down.enqueue(connection, 1)
    assert value(database, "SELECT count(*) FROM queen.messages(%s)", queue) == 1


def test_a_captured_payload_is_the_stored_one(database: psycopg.Connection, queue: str) -> None:
    argument = {"long": (1, 6.022e23), "é": 1, "b": None, "7": 1e-7}
    task.with_options(queue=queue).enqueue(database, argument)
    with capture() as jobs:
        task.enqueue(database, argument)
    assert repr(jobs[0].payload) == repr(value(database, "SELECT payload -> 'payload' FROM queen.messages(%s)", queue))


async def test_an_async_test_runs_jobs_in_its_loop() -> None:
    seen = []

    @job("captured")
    async def pay(amount: Decimal) -> None:
        seen.append(amount)

    with capture() as jobs:
        await pay.enqueue_many(jobs.async_connection, [{"amount": Decimal(n)} for n in (1, 2)])
        with pytest.raises(RuntimeError, match="arun"):
            jobs.run()
        assert await jobs.arun() == 1
    assert repr(seen) == "[Decimal('2')]"


def test_a_job_for_later_runs_only_on_request() -> None:
    @job("captured")
    def remind() -> None:
        remind.with_options(after=60).enqueue(jobs.connection)

    with capture() as jobs:
        remind()
        assert (jobs.run(), jobs.run(scheduled=True)) == (0, 1)
    assert [job.after for job in jobs] == [timedelta(minutes=1)]


@pytest.mark.parametrize(
    ("options", "kept"),
    [({"unique_per_job": "u"}, 1), ({"transaction_id": "t"}, 1), ({"unique_per_job": "u", "after": 5}, 2)],
)
def test_the_same_job_is_kept_once(options: Any, kept: int) -> None:
    with capture() as jobs:
        for key, x in [("ada", 1), ("ada", 2), ("bob", 3)]:
            task.with_options(key=key, **options).enqueue(jobs.connection, x)
    assert [job.payload["x"] for job in jobs] == [kept, 3]


def test_a_cancelled_job_does_not_run() -> None:
    with capture() as jobs:
        first, second = task.enqueue_many(jobs.connection, [{}, {}])
        assert (cancel(jobs.connection, "captured", first), jobs.run()) == ("cancelled", 1)
        assert cancel(jobs.connection, "captured", second) == "done"


def test_the_test_gets_the_exception_of_a_job_from_another_thread() -> None:
    @job("captured")
    def fail() -> None:
        raise Fatal("no mailbox")

    with capture() as jobs, ThreadPoolExecutor() as threads:
        threads.submit(fail.enqueue, jobs.connection).result()
        with pytest.raises(Fatal):
            jobs.run()


def test_an_endless_chain_ends() -> None:
    @job("captured")
    def again() -> None:
        again.enqueue(jobs.connection)

    with capture() as jobs:
        again()
        with pytest.raises(RuntimeError, match="may never end"):
            jobs.run()


def test_a_wrong_connection_is_refused_as_without_capture() -> None:
    nothing: Any = None
    with capture() as jobs, pytest.raises(TypeError, match="but got None"):
        task.enqueue(nothing)
    with pytest.raises(TypeError, match="only in its block"):
        task.enqueue(jobs.connection)
