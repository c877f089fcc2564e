"""Other code beside this worker, unique jobs, and functions that hang."""

import asyncio
import json
import threading
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest

from conftest import BRIEF_WAIT, URL, drain, retrying_jobs, running, value, wait_for, wait_until_settled
from queen_jobs import Retry, StuckError, Subscriber, Worker, current_job, hooks, job, job_state
from queen_jobs._common import log
from queen_jobs._common.log import may_log_key
from queen_jobs.testing import capture, deliver

VECTORS = Path(__file__).parents[3] / "crates/queen-jobs/vectors"


@pytest.fixture(autouse=True)
def _without_earlier_warnings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log, "_warned", set())


@pytest.fixture
def gate() -> Iterator[threading.Event]:
    """Return an event for threads that must end with the test."""
    event = threading.Event()
    yield event
    event.set()


def push(database: psycopg.Connection, queue: str, name: str, payload: object) -> None:
    """Enqueue what no function here would."""
    database.execute("SELECT queen.push(%s, %s)", [queue, json.dumps({"job_type": name, "payload": payload})])


@pytest.mark.parametrize("vector", json.loads((VECTORS / "logged_keys.json").read_text()), ids=lambda one: one["title"])
def test_logged_keys_follow_the_vectors(vector: dict[str, Any]) -> None:
    assert may_log_key(vector["key"]) == vector["shown"]


async def test_the_log_names_an_unknown_argument_and_cannot_be_forged(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    push(database, queue, "task", {"dry\nrun": "hunter2"})
    push(database, queue, "a\nERROR \x1b[2J", {})
    async with running(Worker(job(queue, name="task")(lambda: None), unknown_jobs_wait=BRIEF_WAIT)):
        await wait_until_settled(database, queue)
    assert r"unknown field `dry\nrun`" in caplog.text
    assert r"no handler for job type `a\nERROR \x1b[2J`" in caplog.text
    assert "hunter2" not in caplog.text
    assert all(message.isprintable() for message in caplog.messages)


@dataclass
class Address:
    """An argument of the job in `arguments.json`."""

    city: str


@dataclass
class Placed:
    """An event with the arguments of that job."""

    order: int
    note: str | None = None
    address: Address | None = None


@pytest.mark.parametrize("vector", json.loads((VECTORS / "arguments.json").read_text()), ids=lambda one: one["title"])
@pytest.mark.parametrize("convert", [True, False])
def test_a_job_needs_a_parameter_for_each_argument_but_an_event_does_not(vector: dict[str, Any], convert: bool) -> None:
    @job("q", convert=convert)
    def ship(order: int, note: str | None = None, address: Address | None = None) -> None: ...

    def handle(event: Placed) -> None: ...

    unknown = vector["unknown"]
    with pytest.raises(ValueError, match=f"^unknown field `{unknown}`$") if unknown else nullcontext():
        assert ship.arguments(vector["payload"])["order"] == 7
    subscriber = Subscriber("q", "g", convert=convert)
    subscriber.on("*")(handle)
    assert deliver(subscriber, vector["payload"])


async def test_a_job_with_a_new_argument_waits_for_new_code(
    database: psycopg.Connection, queue: str, attempts: list[hooks.Attempt]
) -> None:
    runs = []
    old = job(queue, name="refund")(lambda order: runs.append(("old", order)))
    new = job(queue, name="refund")(lambda order, cents=0: runs.append(("new", order, cents)))
    # A default is not stored, so old code can run that job.
    new.enqueue_many(database, [{"order": 1}, {"order": 2, "cents": None}, {"order": 3, "cents": 500}])
    async with running(Worker(old)):
        await wait_for(lambda: len(attempts) >= 3)
    assert sorted(runs) == [("old", 1), ("old", 2)]
    await drain(database, Worker(new))
    assert runs[2:] == [("new", 3, 500)]
    assert value(database, "SELECT count(*) FROM queen.dlq(%s)", queue) == 0


@pytest.mark.parametrize("vector", json.loads((VECTORS / "unique_keys.json").read_text()))
def test_keys_per_job_follow_the_vectors(database: psycopg.Connection, queue: str, vector: dict[str, str]) -> None:
    job(queue, name=vector["job"])(lambda: None).with_options(unique_per_job=vector["text"]).enqueue(database)
    assert value(database, "SELECT transaction_id FROM queen.messages(%s)", queue) == vector["key"]


@pytest.mark.parametrize("vector", json.loads((VECTORS / "first_pauses.json").read_text()))
def test_first_pauses_follow_the_vectors(vector: dict[str, Any]) -> None:
    pause = Retry(first_pause=vector["first_pause"], max_pause=vector["max_pause"], jitter=0).pause(1)
    assert pause == vector["pause"]["python"]


@pytest.mark.parametrize("after", [None, 3600])
@pytest.mark.parametrize("is_captured", [True, False])
def test_types_that_share_a_unique_key_are_kept_apart(
    database: psycopg.Connection, queue: str, after: int | None, is_captured: bool
) -> None:
    def count(**options: Any) -> int:
        for name in ("welcome", "welcome", "invoice"):
            job(queue, name=name)(lambda: None).with_options(after=after, **options).enqueue(database)
        stored = "(SELECT count(*) FROM queen.messages(%s)) + (SELECT count(*) FROM queen.timers WHERE queue = %s)"
        return len(jobs) if is_captured else value(database, f"SELECT {stored}", queue, queue)

    with capture() if is_captured else database.cursor() as jobs:
        assert count(unique_per_job="order-7") == 2


def test_a_scheduled_job_holds_its_key_once_it_is_due(database: psycopg.Connection, queue: str) -> None:
    task = job(queue)(lambda: None).with_options(unique_per_job="7")
    first = task.with_options(after=0).enqueue(database)
    while value(database, "SELECT count(*) FROM queen.timers WHERE queue = %s", queue):
        database.execute("CALL queen.run_timers()")
    assert task.enqueue(database) == first
    task.with_options(unique_per_job="too long for an id " * 4000, key="k", after=365 * 86_400).enqueue(database)
    with capture():
        assert task.with_options(after=0).enqueue(database) == task.enqueue(database)


async def test_a_thread_fails_at_its_time_limit_and_the_other_places_go_on(
    database: psycopg.Connection, queue: str, gate: threading.Event
) -> None:
    contexts = []

    @job(queue, timeout=0.05, retry=Retry(attempts=1))
    def hang() -> None:
        contexts.append(current_job())
        gate.wait()

    quick = job(queue, name="quick")(lambda: None)
    hang.enqueue(database)
    async with running(Worker(hang, quick, concurrency=2, on_dead_letter=lambda *_: None)):
        await wait_until_settled(database, queue)
        quick.enqueue(database)
        await wait_until_settled(database, queue)
        await wait_for(lambda: contexts)
    assert contexts[0].should_stop
    assert "took longer than 0.05s" in value(database, "SELECT reason FROM queen.dlq(%s)", queue)


async def test_a_worker_ends_if_threads_hold_all_places_after_their_time_limit(
    database: psycopg.Connection, queue: str, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("queen_jobs._worker.slots.STUCK_TIME", 0.05)
    monkeypatch.setattr("queen_jobs._worker.heartbeat.LAST_REPORT_TIME", 60)
    hang = job(queue, retry=Retry(first_pause=300))(lambda: gate.wait())
    hang.enqueue_many(database, [{}] * 3)
    with pytest.raises(StuckError):
        async with asyncio.timeout(60):
            await Worker(hang, concurrency=2, timeout=0.05).run_until(URL, asyncio.Event().wait())
    assert len(retrying_jobs(database, queue)) == 2
    assert value(database, "SELECT stuck FROM queen.workers WHERE queues = ARRAY[%s::text]", queue) == 2


async def test_a_health_file_that_cannot_be_written_is_an_error_at_the_start(queue: str, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="cannot write the health file"):
        await Worker(job(queue)(lambda: None), health_file=tmp_path / "no/file").run_until(URL, asyncio.sleep(60))


@pytest.mark.parametrize("is_async", [True, False])
@pytest.mark.parametrize("ordered", [True, False])
async def test_an_attempt_fails_although_its_function_goes_on_and_its_key_waits_in_ordered_mode(
    database: psycopg.Connection,
    queue: str,
    gate: threading.Event,
    monkeypatch: pytest.MonkeyPatch,
    is_async: bool,
    ordered: bool,
) -> None:
    monkeypatch.setattr("queen_jobs._worker.attempt.ABANDON_TIME", 0.05)
    dead, runs = [], []

    async def deaf() -> None:
        while not gate.is_set():
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)

    slow = job(queue, name="slow", timeout=0.05, retry=Retry(attempts=1))(deaf if is_async else lambda: gate.wait())
    following = job(queue, name="following")(lambda: runs.append(gate.is_set()))
    ids = [one.with_options(key="k").enqueue(database) for one in (slow, following)]
    async with running(Worker(slow, following, ordered=ordered, on_dead_letter=lambda _, why: dead.append(why))):
        await wait_for(lambda: dead and (ordered or (runs and job_state(database, queue, ids[0]) == "dead")))
        await asyncio.sleep(0.3)
        gate.set()
        await wait_until_settled(database, queue)
    assert (len(dead), runs) == (1, [ordered])
    assert [job_state(database, queue, one) for one in ids] == ["dead", "done"]


async def test_a_thread_that_has_completed_its_job_does_not_fail_at_its_time_limit(
    database: psycopg.Connection, queue: str, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    outcomes = []
    monkeypatch.setattr(hooks, "after", [lambda attempt: outcomes.append(attempt.outcome)])

    @job(queue, timeout=3, retry=Retry(attempts=1))
    def book() -> None:
        current_job().complete(connection)
        gate.wait()

    with psycopg.connect(URL, autocommit=True) as connection:
        job_id = book.enqueue(database)
        async with running(Worker(book)):
            await wait_for(lambda: outcomes)
    assert (outcomes, job_state(database, queue, job_id)) == (["done"], "done")


@pytest.mark.parametrize(("jitter", "is_share"), [(0, True), (1, True), (20, False), (-0.1, False)])
def test_a_jitter_that_is_no_share_is_refused(jitter: float, is_share: bool) -> None:
    with nullcontext() if is_share else pytest.raises(ValueError, match="from 0 to 1"):
        assert Retry(jitter=jitter).jitter == jitter
