from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from uuid import UUID, uuid4

import asyncpg
import psycopg
import psycopg2
import pydantic
import pytest
import sqlalchemy
from queen_jobs import Context, Fatal, Job, Worker, cancel, current_job, job, job_state
from queen_jobs.testing import capture
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from support import HOUR, URL, column, db, dead_letters, run_all


def recorder(queue, **options):
    """Return a job, and the list of the arguments with which it has run."""
    seen = []
    return job(queue, name="record", **options)(lambda n: seen.append(n)), seen


async def test_a_job_is_part_of_the_transaction_of_each_driver():
    record, seen = recorder("drivers")
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(URL))
    for connection in (psycopg.connect(URL), psycopg2.connect(URL), Session(engine), engine.connect()):
        record.enqueue(connection, "undone")
        connection.rollback()
        assert isinstance(record.enqueue(connection, "sync"), UUID)
        connection.commit()
        connection.close()
    engine.dispose()
    engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(URL))
    for connection in (await psycopg.AsyncConnection.connect(URL), AsyncSession(engine), await engine.connect()):
        await record.enqueue_many(connection, [{"n": "undone"}])
        await connection.rollback()
        await record.enqueue(connection, n="async")
        await connection.commit()
        await connection.close()
    await engine.dispose()
    connection = await asyncpg.connect(URL)
    async with connection.transaction():
        job_id = await record.enqueue(connection, "async")
    assert await job_state(connection, "drivers", job_id) == "waiting"
    await connection.close()
    with pytest.raises(TypeError):
        record.enqueue(engine, "refused")
    await run_all(Worker(record), "drivers")
    assert sorted(seen) == ["async"] * 4 + ["sync"] * 4


async def test_the_function_knows_its_job():
    contexts = []

    @job("unused")
    def remember(text: str, number: int = 7):
        contexts.append(current_job())
        return text, number

    assert isinstance(remember, Job)
    assert (remember("at once"), remember.name, remember.queue) == (("at once", 7), "remember", "unused")
    chosen = remember.with_options(queue="context", correlation_id="c").with_options(headers={"tenant": 1})
    job_id = chosen.enqueue(db, "é😀")
    await run_all(Worker(remember, queues=["context"]), "context")
    c = contexts[1]
    assert isinstance(c, Context)
    assert (c.job_id, c.job_type, c.queue, c.payload) == (job_id, "remember", "context", {"text": "é😀"})
    assert (c.attempt, c.max_attempts, c.is_last_attempt, c.deferrals) == (1, 13, False, 0)
    assert (c.correlation_id, c.headers["tenant"], c.group, c.is_completed) == ("c", 1, "__QUEUE_MODE__", False)
    assert c.age >= 0


async def test_jobs_wait_expire_and_are_cancelled():
    record, seen = recorder("times")
    now = datetime.now(UTC)
    later = [record.with_options(**o).enqueue(db, "later") for o in ({"after": HOUR}, {"at": now + timedelta(days=1)})]
    assert [job_state(db, "times", job_id) for job_id in later] == ["scheduled"] * 2
    waiting = record.with_options(after=timedelta(hours=1)).with_options(after=None).enqueue(db, "cancelled")
    assert job_state(db, "times", str(waiting)) == "waiting"
    assert [cancel(db, "times", job_id) for job_id in (waiting, later[0], uuid4())] == ["cancelled"] * 2 + ["unknown"]
    done = record.with_options(at=now - timedelta(days=1), deadline=now + timedelta(days=1)).enqueue(db, "due")
    expired = record.with_options(deadline=now - timedelta(days=1)).enqueue(db, "expired")
    await run_all(Worker(record), "times")
    assert seen == ["due"]
    states = [job_state(db, "times", job_id) for job_id in (done, expired, *later)]
    assert states == ["done", "dead", "unknown", "scheduled"]
    assert cancel(db, "times", done) == "done"


async def test_the_same_job_is_stored_once():
    record, seen = recorder("unique")
    for options in ({"unique_per_job": "u"}, {"unique_per_job": "u", "key": "k"}, {"transaction_id": "t"}):
        first, second = (record.with_options(**options).enqueue(db, n) for n in ("first", "second"))
        assert first == second
    record.with_options(unique_per_job="s", after=HOUR).enqueue(db, "replaced")
    record.with_options(unique_per_job="s", after=0).enqueue(db, "last")
    await run_all(Worker(record), "unique")
    record.with_options(unique_per_job="u").enqueue(db, "again")
    record.with_options(transaction_id="t").enqueue(db, "repeated")
    await run_all(Worker(record), "unique")
    assert sorted(seen) == ["again", "first", "first", "first", "last"]
    assert column("SELECT count(*) FROM queen.timers WHERE queue = 'unique'") == [0]


@pytest.mark.parametrize(("end", "runs"), [("settled", [1]), ("started", [1, 2])])
async def test_a_unique_job_can_wait_while_another_runs(end, runs):
    seen = []

    @job(f"until-{end}")
    def refresh(n):
        seen.append(n)
        if n == 1:
            unique.enqueue(db, 2)

    unique = refresh.with_options(unique_per_job="u", unique_until=end)
    unique.enqueue(db, 1)
    await run_all(Worker(refresh), refresh.queue)
    assert seen == runs


async def test_priorities_and_ranked_queues_come_first():
    record, seen = recorder("priorities", priority="low")
    assert len(set(record.enqueue_many(db, [{"n": "low"}] * 2))) == 2
    for priority in ("normal", "urgent"):
        record.with_options(priority=priority).enqueue(db, priority)
    record.with_options(queue="ranked").enqueue(db, "ranked")
    await run_all(Worker(record, concurrency=1, queues=["ranked"]), "priorities")
    assert seen == ["ranked", "urgent", "normal", "low", "low"]


class Size(Enum):
    SMALL = "small"


@dataclass
class Parcel:
    size: Size
    price: Decimal


class Customer(pydantic.BaseModel):
    id: UUID
    tags: set[str]


async def test_arguments_are_converted_on_request():
    seen = []

    def ship(parcel: Parcel, to: Customer, day: date, within: timedelta | None):
        seen.append([parcel, to, day, within])

    values = [Parcel(Size.SMALL, Decimal("1.10")), Customer(id=uuid4(), tags={"a"}), date(2030, 1, 2), timedelta(1)]
    for by_job, by_worker in ((True, False), (None, True), (None, False)):
        shipping = job("typed", convert=by_job)(ship)
        shipping.enqueue(db, *values)
        await run_all(Worker(shipping, convert=by_worker), "typed")
    assert seen[:2] == [values, values]
    assert (seen[2][0], seen[2][2]) == ({"size": "small", "price": "1.10"}, "2030-01-02")
    job("typed", convert=False)(ship).enqueue(db, *values[:2], "no day", None)
    await run_all(Worker(shipping, convert=True, unknown_jobs_wait=0), "typed")
    assert dead_letters("typed") == ["decode_error"]


@job("captured")
async def parent(day: date):
    child.enqueue(db, day.year)


@job("captured")
def child(year):
    raise Fatal(str(year))


def test_capture_keeps_jobs_and_runs_them():
    with capture(convert=True) as jobs:
        chosen = parent.with_options(after=60, key="k", headers={"h": 1}, correlation_id="c")
        job_id = chosen.enqueue(jobs.connection, date(2030, 1, 2))
        [j] = jobs
        assert (j.id, j.name, j.queue, j.payload, j.key) == (job_id, "parent", "captured", {"day": "2030-01-02"}, "k")
        assert (j.after, j.at, j.priority, j.is_scheduled) == (timedelta(minutes=1), None, "normal", True)
        assert (j.headers, j.correlation_id) == ({"h": 1}, "c")
        assert cancel(db, "captured", child.enqueue(db, 1)) == "cancelled"
        assert jobs.run() == 0
        with pytest.raises(Fatal, match="2030"):
            jobs.run(scheduled=True)
        assert job_state(db, "captured", job_id) == "done"
    assert column("SELECT queue FROM queen.queues WHERE queue = 'captured'") == []


async def test_capture_works_in_an_event_loop():
    record, seen = recorder("captured")
    with capture() as jobs:
        await record.enqueue(jobs.async_connection, date(2030, 1, 2))
        assert await jobs.arun() == 1
    assert seen == ["2030-01-02"]
