"""Workers that may not turn off the order of their queues."""

import asyncio

import psycopg
import pytest
from psycopg.types.json import Jsonb

from conftest import URL, running, value, wait_for, wait_until_settled
from queen_jobs import Deferred, JobError, Retry, Worker, current_job, job
from queen_jobs.database import TAKE_ONE_BY_ONE, Message

CONSUMER_URL = f"{URL} options='-c role=queen_consumer'"


def push(database: psycopg.Connection, queue: str, n: int, partition: str) -> None:
    body = Jsonb({"job_type": "task", "payload": {"n": n}})
    database.execute("SELECT queen.push(%s, %s, partition => %s)", [queue, body, partition])


# The sidecar creates queues with `none`, so their partition `Default` is ordered, too.
@pytest.mark.parametrize(("parallel", "partition"), [("default", "ada"), ("none", "Default")])
async def test_a_failed_job_of_an_ordered_partition_is_retried_before_the_next_one_starts(
    database: psycopg.Connection, queue: str, parallel: str, partition: str, caplog: pytest.LogCaptureFixture
) -> None:
    starts: list[tuple[int, int]] = []

    # More attempts than the queue's `retryLimit` allows, which must not cut them short.
    @job(queue, retry=Retry(attempts=6, first_pause=0.001))
    async def task(n: int) -> None:
        context = current_job()
        starts.append((n, context.attempt))
        if (n, context.attempt) == (1, 1):
            await asyncio.sleep(0.1)
            raise JobError("not yet")
        if n == 3:
            raise JobError("never")
        if n == 4 and starts.count((4, 1)) == 1:
            raise Deferred("busy", after=0.01)
        if n == 5:
            context.complete(database)

    database.execute("SELECT set_config('queen.default_parallel', %s, false)", [parallel])
    for n in range(1, 7):
        push(database, queue, n, partition)
    async with running(Worker(task), CONSUMER_URL):
        await wait_until_settled(database, queue)
    assert starts == [(1, 1), (1, 2), (2, 1), *((3, n) for n in range(1, 7)), (4, 1), (4, 1), (5, 1), (6, 1)]
    assert value(database, "SELECT array_agg(payload -> 'payload' -> 'n') FROM queen.dlq(%s)", queue) == [3]
    assert "delivered again" not in caplog.text


async def test_jobs_of_different_partitions_and_jobs_without_one_run_at_once(
    database: psycopg.Connection, queue: str
) -> None:
    starts: list[int] = []

    @job(queue)
    async def task(n: int) -> None:
        starts.append(n)
        await wait_for(lambda: len(starts) >= 4)

    database.execute("SET queen.default_parallel = 'default'")
    for n, partition in enumerate(["ada", "bob", "Default", "Default"]):
        push(database, queue, n, partition)
    async with running(Worker(task), CONSUMER_URL):
        await wait_until_settled(database, queue)
    assert sorted(starts) == [0, 1, 2, 3]


@pytest.mark.parametrize(("url", "warnings"), [(CONSUMER_URL, 1), (URL, 0)], ids=["consumer", "admin"])
async def test_a_worker_warns_once_if_it_cannot_check_its_queues(
    database: psycopg.Connection, queue: str, url: str, warnings: int, caplog: pytest.LogCaptureFixture
) -> None:
    @job(queue)
    def task(n: int) -> None: ...

    for n in range(2):
        push(database, queue, n, "ada")
    async with running(Worker(task), url):
        await wait_until_settled(database, queue)
    assert caplog.text.count(f"cannot set up or check its queues ({queue})") == warnings


@pytest.mark.parametrize(("places", "taken", "pops"), [(1, 1, 1), (2, 2, 2), (1000, 3, 4)])
def test_taking_one_by_one_stops_when_the_places_are_full_or_the_queue_is_empty(
    database: psycopg.Connection, queue: str, places: int, taken: int, pops: int
) -> None:
    database.execute("SET queen.default_parallel = 'default'")
    for n in range(3):
        push(database, queue, n, "Default")
    database.execute("SET track_functions = 'all'")
    with database.transaction():
        rows = database.execute(TAKE_ONE_BY_ONE, {"queue": queue, "group": "g", "lease": 60, "places": places})
        assert len({Message(*row).lease_id for row in rows}) == taken
        assert value(database, "SELECT calls FROM pg_stat_xact_user_functions WHERE funcname = 'pop'") == pops
