"""Workers that keep the order of partitions, and the turns of queues."""

import asyncio
from collections import Counter

import psycopg
import pytest
from psycopg.types.json import Jsonb

from conftest import URL, running, value, wait_for, wait_until_settled
from queen_jobs import Deferred, JobError, Retry, Worker, current_job, job
from queen_jobs._worker.queue_order import QueueOrder
from queen_jobs._worker.statements import TAKE, Message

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
    database.execute("""SELECT queen.configure(%s, '{"retryLimit": 3}')""", [queue])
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
    assert caplog.text.count(f"cannot set up its queues ({queue})") == warnings


@pytest.mark.parametrize(("places", "taken"), [(1, 1), (2, 2), (1000, 3)])
def test_taking_one_by_one_stops_when_the_places_are_full_or_the_queue_is_empty(
    database: psycopg.Connection, queue: str, places: int, taken: int
) -> None:
    database.execute("SET queen.default_parallel = 'default'")
    for n in range(3):
        push(database, queue, n, "Default")
    database.execute("SET track_functions = 'all'")
    with database.transaction():
        arguments = {"queue": queue, "group": "g", "lease": 60, "places": places, "lock_timeout": "0"}
        rows = database.execute(TAKE, arguments | {"own_leases": False, "settings": None})
        assert len({Message(*row).lease_id for row in rows}) == taken
        assert value(database, "SELECT sum(calls) FROM pg_stat_xact_user_functions WHERE funcname ~ '^pop'") == 1


async def test_an_ordered_worker_keeps_the_order_through_more_deferrals_than_deliveries(
    database: psycopg.Connection, queue: str
) -> None:
    starts: list[int] = []

    @job(queue, retry=Retry(attempts=1))
    async def task(n: int) -> None:
        starts.append(n)
        if len(starts) < 8:
            raise Deferred("busy", after=0.001)

    database.execute("SET queen.default_parallel = 'default'")
    for n in (1, 2):
        push(database, queue, n, "ada")
    database.execute("""SELECT queen.configure(%s, '{"maxDeliveries": 3}')""", [queue])
    async with running(Worker(task, ordered=True)):
        await wait_until_settled(database, queue)
    assert starts == [1] * 8 + [2]
    assert value(database, "SELECT queen.configure(%s) ->> 'parallel'", queue) == "default"


async def test_a_worker_keeps_the_order_of_a_queue_that_another_group_reads(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    starts: list[int] = []

    @job(queue, retry=Retry(first_pause=0.001))
    async def task(n: int) -> None:
        starts.append(n)
        if len(starts) == 1:
            raise JobError("not yet")

    database.execute("SET queen.default_parallel = 'default'")
    for n in (1, 2):
        push(database, queue, n, "ada")
    database.execute("SELECT queen.pop(%s, 'billing', subscription_mode => 'all', auto_ack => true)", [queue])
    async with running(Worker(task, group="mail")):
        await wait_for(lambda: 2 in starts)
    assert starts == [1, 1, 2]
    assert value(database, "SELECT queen.configure(%s) ->> 'parallel'", queue) == "default"
    assert "billing" in caplog.text


@pytest.mark.parametrize("is_ranked", [False, True])
async def test_a_busy_queue_comes_first_only_if_it_is_ranked(
    database: psycopg.Connection, queue: str, is_ranked: bool
) -> None:
    starts: list[int] = []

    @job(f"{queue}-a")
    async def task(n: int) -> None:
        starts.append(n)

    @job(f"{queue}-z")
    async def reset() -> None:
        starts.append(-1)

    body = "jsonb_build_object('job_type', 'task', 'payload', jsonb_build_object('n', n))"
    database.execute(f"SELECT queen.push(%s, {body}) FROM generate_series(1, 2000) n", [task.queue])
    reset.enqueue(database)
    async with running(Worker(task, reset, queues=[task.queue] if is_ranked else [])):
        await wait_for(lambda: -1 in starts)
    assert starts.index(-1) == 2000 if is_ranked else starts.index(-1) < 50


def test_busy_queues_get_equal_shares_although_places_come_free_unevenly() -> None:
    turns, started, empty_pops = QueueOrder(["a", "b", "empty", "void"], [], turn=16), Counter[str](), 0
    for places in [15, 1] * 500:
        for queue in turns.order():
            got = places if queue in "ab" else 0
            turns.record(queue, asked=places, got=got)
            started[queue] += got
            if got:
                break
            empty_pops += 1
    assert abs(started["a"] - started["b"]) <= 16
    assert 100 < empty_pops < 1000


@pytest.mark.parametrize("burst", [[16, 0], [15]])
def test_a_queue_does_not_pay_for_its_jobs_from_before_an_idle_time(burst: list[int], monkeypatch) -> None:
    time = 0
    monkeypatch.setattr("queen_jobs._worker.queue_order.monotonic", lambda: time)
    turns = QueueOrder(["a", "b", "mail"], [], turn=16)
    for got in burst:
        turns.record("mail", asked=16, got=got)
    for queue in "ab":
        turns.record(queue, asked=16, got=0)
    time += 3600
    served = []
    for _ in range(3):
        served.append(turns.order()[0])
        turns.record(served[-1], asked=1, got=1)
    assert sorted(served) == ["a", "b", "mail"]


@pytest.mark.parametrize(("quiet", "pop_time"), [(1, 0.001), (9, 0.001), (9, 0.009), (99, 0.009)])
def test_empty_queues_cost_one_pop_a_turn_and_save_up_none(quiet: int, pop_time: float, monkeypatch) -> None:
    pops: list[str] = []
    monkeypatch.setattr("queen_jobs._worker.queue_order.monotonic", lambda: len(pops) * pop_time)
    queues = [str(n) for n in range(1 + quiet)]
    turns = QueueOrder(queues, [], turn=16)

    def take_from(busy: list[str]) -> str:
        for queue in turns.order():
            pops.append(queue)
            turns.record(queue, asked=16, got=16 * (queue in busy))
            if queue in busy:
                break
        return queue

    for _ in range(1000):
        take_from(["0"])
    assert 1900 <= len(pops) <= 2000 + quiet
    # This is as long as a slow job.
    pops += [""] * 1000
    assert {take_from(queues) for _ in range(quiet)} == set(queues[1:])
    assert take_from(queues) == "0"


def test_empty_queues_of_a_distant_database_take_at_most_a_fifth_more_time(monkeypatch) -> None:
    now, pop_time, job_time = 0.0, 0.02, 0.2
    monkeypatch.setattr("queen_jobs._worker.queue_order.monotonic", lambda: now)
    turns = QueueOrder([str(n) for n in range(10)], [], turn=16)
    for _ in range(1000):
        for queue in turns.order():
            now += pop_time
            turns.record(queue, asked=16, got=16 * (queue == "0"))
            if queue == "0":
                break
        now += job_time
    assert now <= 1.2 * 1000 * (pop_time + job_time)


def test_slow_first_pops_delay_no_queue(monkeypatch) -> None:
    now = 0.0
    monkeypatch.setattr("queen_jobs._worker.queue_order.monotonic", lambda: now)
    turns = QueueOrder(["quiet", "busy"], [], turn=16)
    now += 1
    turns.record("quiet", asked=16, got=0)
    now += 0.001
    turns.record("busy", asked=16, got=16)
    assert turns.order() == ["busy", "quiet"]
    now += 0.2
    assert turns.order() == ["quiet", "busy"]
