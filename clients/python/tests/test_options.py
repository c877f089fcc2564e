"""What the options of `enqueue` do, and for which jobs `first_time` is true."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime, timedelta
from functools import wraps
from pathlib import Path
from typing import Any
from uuid import uuid4

import psycopg
import pytest

from conftest import URL, running, value, wait_for, wait_until_settled
from queen_jobs import Fatal, Worker, cancel, current_job, job
from queen_jobs._producer.unique import timer_key
from queen_jobs.testing import capture

TIMER_KEYS = json.loads((Path(__file__).parents[3] / "crates/queen-jobs/vectors/timer_keys.json").read_text())
NEXT_MONTH = datetime.now(UTC).replace(microsecond=0) + timedelta(days=30)


@job("options")
def task(n: int = 0) -> None: ...


def timer(database: psycopg.Connection, queue: str, column: str) -> Any:
    return value(database, f"SELECT {column} FROM queen.timers WHERE queue = %s", queue)


def count(database: psycopg.Connection, queue: str) -> Any:
    return value(database, "SELECT count(*) FROM queen.messages(%s)", queue)


@pytest.mark.parametrize("hour", [3600, timedelta(hours=1)])
def test_later_options_keep_the_earlier_ones(database: psycopg.Connection, queue: str, hour: Any) -> None:
    before = value(database, "SELECT clock_timestamp()")
    task.with_options(after=hour, queue=queue).with_options(correlation_id="x").with_options(key="ada").enqueue(
        database
    )
    after = value(database, "SELECT clock_timestamp()")
    assert before <= timer(database, queue, "deliver_at") - timedelta(hours=1) <= after
    assert timer(database, queue, "partition") == "ada"
    assert task.options == {}


def test_an_option_can_be_replaced_or_removed(database: psycopg.Connection, queue: str) -> None:
    later = task.with_options(queue=queue, after=60)
    later.with_options(at=NEXT_MONTH).enqueue(database)
    assert timer(database, queue, "deliver_at") == NEXT_MONTH
    later.with_options(after=None, queue=None).enqueue(database)
    assert count(database, queue) == 1


@pytest.mark.parametrize("at", [NEXT_MONTH.replace(tzinfo=None), NEXT_MONTH.date()], ids=["naive", "date"])
def test_a_time_without_a_zone_is_refused(database: psycopg.Connection, queue: str, at: Any) -> None:
    database.execute("SET TimeZone = 'Asia/Shanghai'")
    with pytest.raises(ValueError, match="`at` must be a datetime with a time zone"):
        task.with_options(queue=queue, at=at).enqueue(database)
    task.with_options(queue=queue, at=NEXT_MONTH.astimezone()).enqueue(database)
    assert timer(database, queue, "deliver_at") == NEXT_MONTH


@pytest.mark.parametrize(("until", "stored"), [(None, 2), ("started", 3)])
def test_a_unique_job_is_stored_once_for_each_key(
    database: psycopg.Connection, queue: str, until: Any, stored: int
) -> None:
    unique = task.with_options(queue=queue, unique_per_job="sync", unique_until=until, key="ada")
    first = unique.enqueue(database)
    assert unique.enqueue(database) == first
    database.execute("SELECT queen.pop(%s)", [queue])
    unique.enqueue(database)
    assert unique.with_options(key="bob").enqueue(database) != first
    assert count(database, queue) == stored


@pytest.mark.parametrize("vector", TIMER_KEYS, ids=lambda vector: vector["title"])
def test_timer_keys_are_those_of_all_libraries(vector: Any) -> None:
    assert timer_key(vector["partition"], vector["unique"]) == vector["timer_key"]


def test_a_scheduled_unique_job_is_named_by_its_key_and_its_type(database: psycopg.Connection, queue: str) -> None:
    task.with_options(queue=queue, after=60, key="ada", unique_per_job="sync").enqueue(database)
    assert json.loads(timer(database, queue, "timer_key")) == ["ada", 'job:["task","sync"]']


async def test_a_job_past_its_deadline_does_not_start(database: psycopg.Connection, queue: str) -> None:
    seen = []
    late = job(queue)(lambda: seen.append(current_job().headers["n"]))
    for n, deadline in enumerate([datetime(2020, 1, 1, tzinfo=UTC), NEXT_MONTH]):
        late.with_options(deadline=deadline).with_options(headers={"n": n}).enqueue(database)
    async with running(Worker(late)):
        await wait_until_settled(database, queue)
    assert seen == [1]


def test_a_job_is_cancelled_for_a_group(database: psycopg.Connection, queue: str) -> None:
    [_, waiting] = task.with_options(queue=queue).enqueue_many(database, [{}, {}])
    database.execute("SELECT queen.pop(%s, 'mail', subscription_mode => 'all')", [queue])
    assert cancel(database, queue, str(waiting), group="mail") == "cancelled"
    assert cancel(database, queue, uuid4(), group="mail") == "unknown"


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"delay": 1}, "unknown option `delay`; there are after, "),
        ({"after": 1, "at": NEXT_MONTH}, "only one of"),
        ({"unique_per_job": "u", "transaction_id": "t"}, "only with `after` or `at`"),
        ({"unique_per_job": "u", "unique_until": "done"}, '"settled" or "started"'),
        ({"unique_until": "started"}, "needs `unique_per_job`"),
        ({"unique": "u"}, "unknown option `unique`; there are .*unique_per_job"),
        ({"deadline": datetime(2030, 1, 1)}, "with a time zone"),
    ],
)
def test_wrong_options_are_refused(database: psycopg.Connection, options: Any, error: str) -> None:
    with pytest.raises((TypeError, ValueError), match=error):
        task.with_options(**options).enqueue(database)


@pytest.mark.parametrize("option", ["unique_per_job", "transaction_id"])
def test_many_jobs_cannot_share_an_id(database: psycopg.Connection, option: Any) -> None:
    with pytest.raises(ValueError, match="only one of the jobs"):
        task.with_options(**{option: "x"}).enqueue_many(database, [{"n": 1}, {"n": 2}])


def test_a_generator_is_no_job() -> None:
    def plain() -> Iterator[int]:
        yield 1

    async def asynchronous() -> AsyncIterator[int]:
        yield 1

    class Callable:
        def __call__(self) -> Iterator[int]:
            yield 1

    for function in (plain, asynchronous, Callable()):
        with pytest.raises(TypeError, match="contains `yield`"):
            job("queue", name="generator")(function)


def test_a_decorated_generator_fails_unless_its_decorator_runs_it() -> None:
    def numbers() -> Iterator[int]:
        yield 1

    assert job("queue")(wraps(numbers)(lambda: list(numbers())))() == [1]
    with capture() as jobs:
        job("queue")(wraps(numbers)(lambda: numbers())).enqueue(jobs.connection)
        with pytest.raises(Fatal, match="contains `yield`"):
            jobs.run()


def test_a_timeout_can_be_a_timedelta() -> None:
    async def slow() -> None: ...

    assert job("queue", timeout=timedelta(minutes=2))(slow).timeout == 120


def is_first_time() -> bool:
    with psycopg.connect(URL) as connection:
        return current_job().first_time(connection)


@pytest.mark.parametrize("cause", [str(uuid4()), "order-7"])
async def test_a_producers_causation_id_does_not_join_jobs(
    database: psycopg.Connection, queue: str, cause: str
) -> None:
    firsts = []
    book = job(queue)(lambda: firsts.append(is_first_time()))
    book.with_options(headers={"x-causation-id": cause}).enqueue_many(database, [{}, {}])
    async with running(Worker(book)):
        await wait_until_settled(database, queue)
    assert firsts == [True, True]


async def test_first_time_is_true_once_in_each_group(database: psycopg.Connection, queue: str) -> None:
    database.execute("""SELECT queen.configure(%s, '{"replayTo": "all"}')""", [queue])
    firsts: dict[str, list[bool]] = {"crm": [], "mail": [], "__QUEUE_MODE__": []}

    @job(queue)
    def placed() -> None:
        seen = firsts[current_job().group]
        seen.append(is_first_time())
        if current_job().group == "mail" and len(seen) == 1:
            raise Fatal("no mailbox")

    placed.with_options(headers={"x-causation-id": str(uuid4())}).enqueue(database)
    crm, mail, default = (Worker(placed, group=group, start="oldest") for group in firsts)
    async with running(crm), running(mail), running(default):
        await wait_for(lambda: all(firsts.values()) and value(database, "SELECT count(*) FROM queen.dlq(%s)", queue))
        database.execute("SELECT queen.dlq_move_v1(id) FROM queen.dlq(%s)", [queue])
        await wait_for(lambda: all(len(seen) == 2 for seen in firsts.values()))
    assert list(firsts.values()) == [[True, False]] * 3


async def test_first_time_without_await_is_an_error():
    async with await psycopg.AsyncConnection.connect(URL) as connection:
        with pytest.raises(TypeError, match="write `await"):
            bool(current_job().first_time(connection))
        assert await current_job().first_time(connection) is True
        assert await asyncio.create_task(current_job().first_time(connection)) is True


def test_a_delay_with_a_unit_is_refused_before_it_reaches_the_transaction():
    with pytest.raises(TypeError, match="timedelta or a number of seconds"):
        task.with_options(after="5m")
