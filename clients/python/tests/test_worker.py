"""Transactions, leases, dead letters, and the ends of workers."""

import asyncio
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from typing import Any

import psycopg
import pytest

from conftest import URL, running, value, wait_for, wait_until_settled
from queen_jobs import Context, Deferred, Fatal, Job, JobError, LeaseLostError, Retry, Worker, current_job, job

TWICE = Retry(attempts=2, first_pause=0.001)


class Log:
    """A job that records its runs."""

    def __init__(self, queue: str) -> None:
        self.runs: list[tuple[int, int]] = []
        """The argument and the attempt of each run."""

        @job(queue, name="task")
        async def task(n: int) -> None:
            self.runs.append((n, current_job().attempt))

        self.job = task


async def test_rolled_back_jobs_do_not_exist(database: psycopg.Connection, queue: str) -> None:
    log = Log(queue)
    with psycopg.connect(URL) as connection:
        log.job.enqueue(connection, 1)
        connection.rollback()
        with connection.transaction(force_rollback=True):
            log.job.enqueue(connection, 2)
        log.job.enqueue(connection, n=3)
    async with await psycopg.AsyncConnection.connect(URL) as connection:
        await log.job.enqueue(connection, 4)
    async with running(Worker(log.job)):
        await wait_until_settled(database, queue)
    assert sorted(log.runs) == [(3, 1), (4, 1)]


@pytest.mark.parametrize("is_async", [True, False])
async def test_a_job_runs_again_until_the_transaction_that_completes_it_commits(
    database: psycopg.Connection, queue: str, is_async: bool
) -> None:
    database.execute("CREATE TABLE IF NOT EXISTS booking (queue text)")
    endings = ["rollback", "commit"]

    @job(queue)
    def book() -> None:
        with psycopg.connect(URL) as connection:
            assert current_job().first_time(connection)
            connection.execute("INSERT INTO booking VALUES (%s)", [queue])
            current_job().complete(connection)
            getattr(connection, endings.pop(0))()

    @job(queue)
    async def book_async() -> None:
        async with await psycopg.AsyncConnection.connect(URL) as connection:
            assert await current_job().first_time(connection)
            await connection.execute("INSERT INTO booking VALUES (%s)", [queue])
            await current_job().complete(connection)
            await getattr(connection, endings.pop(0))()

    chosen: Job[[], Any] = book_async if is_async else book
    chosen.enqueue(database)
    async with running(Worker(chosen)):
        await wait_until_settled(database, queue)
    assert endings == []
    assert value(database, "SELECT count(*) FROM booking WHERE queue = %s", queue) == 1


async def test_an_open_transaction_that_completes_a_job_does_not_end_other_leases(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG", "queen_jobs")
    runs: list[int] = []

    @job(queue)
    def slow(n: int) -> None:
        runs.append(n)
        with psycopg.connect(URL) as connection:
            if n != 2:
                current_job().complete(connection)
            # Longer than the lease.
            time.sleep(4 if n else 0)

    slow.enqueue(database, 0)
    async with running(Worker(slow, lease=2)):
        await wait_for(lambda: "attempt 1: done" in caplog.text)
        with database.transaction():
            for n in range(1, 4):
                slow.enqueue(database, n)
        await wait_until_settled(database, queue)
    assert sorted(runs) == [0, 1, 2, 3]


async def test_a_function_can_go_on_after_it_has_completed_its_job(database: psycopg.Connection, queue: str) -> None:
    events: list[str] = []

    @job(queue)
    async def go_on() -> None:
        current_job().complete(database)
        try:
            # Meanwhile, the worker renews its leases.
            await asyncio.sleep(1)
            events.append("went on")
            await asyncio.Event().wait()
        finally:
            events.append("interrupted")

    go_on.enqueue(database)
    async with asyncio.timeout(60), running(Worker(go_on, lease=1, grace=0.1)):
        await wait_for(lambda: events)
        assert events == ["went on"]
    assert events == ["went on", "interrupted"], "the worker has stopped after the grace time"


async def test_a_job_is_interrupted_when_its_lease_is_lost(database: psycopg.Connection, queue: str) -> None:
    events: list[str] = []

    @job(queue)
    async def lose_lease() -> None:
        events.append(f"attempt {current_job().attempt}")
        if len(events) > 1:
            return
        context = current_job()
        assert context.message
        database.execute("SELECT queen.release(%s)", [context.message.lease_id])
        with pytest.raises(LeaseLostError):
            context.complete(database)
        try:
            await asyncio.Event().wait()
        finally:
            events.append("interrupted")

    lose_lease.enqueue(database)
    async with running(Worker(lose_lease, lease=1, concurrency=1)):
        await wait_until_settled(database, queue)
    assert sorted(events) == ["attempt 1", "attempt 1", "interrupted"], "a lost lease is no failed attempt"


async def test_a_cancelled_job_is_interrupted(database: psycopg.Connection, queue: str) -> None:
    leases, interrupted = [], []
    may_end = asyncio.Event()

    @job(queue)
    async def wait(n: int) -> None:
        message = current_job().message
        assert message
        leases.append(message.lease_id)
        try:
            await may_end.wait()
        except asyncio.CancelledError:
            interrupted.append(n)
            raise

    ids = [wait.enqueue(database, n) for n in range(2)]
    async with running(Worker(wait, lease=3)):
        await wait_for(lambda: len(leases) == 2)
        assert leases[0] == leases[1]
        assert value(database, "SELECT queen.cancel(%s, %s)", queue, ids[0]) == "running"
        await wait_for(lambda: interrupted)
        may_end.set()
        await wait_until_settled(database, queue)
    assert interrupted == [0], "the other job goes on"


async def test_a_job_runs_once_even_if_it_takes_three_leases(database: psycopg.Connection, queue: str) -> None:
    runs = []

    @job(queue)
    def sleep() -> None:
        runs.append(1)
        time.sleep(9)

    sleep.enqueue(database)
    async with running(Worker(sleep, lease=3)), running(Worker(sleep, lease=3)):
        await wait_until_settled(database, queue)
    assert len(runs) == 1


async def test_a_stopped_worker_finishes_its_jobs_or_gives_them_back(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "queen_jobs")
    started, done = [], []

    @job(queue, name="task")
    async def end_when_the_worker_stops(n: int) -> None:
        started.append(n)
        await wait_for(lambda: n <= 7 and "the worker stops" in caplog.text)
        done.append(n)

    for n in range(10):
        end_when_the_worker_stops.enqueue(database, n)
    async with running(Worker(end_when_the_worker_stops, grace=0.5)):
        await wait_for(lambda: len(started) == 10)
    assert sorted(done) == list(range(8))
    log = Log(queue)
    async with running(Worker(log.job)):
        await wait_until_settled(database, queue)
    assert sorted(log.runs) == [(8, 1), (9, 1)]


async def test_a_worker_connects_again(database: psycopg.Connection, queue: str) -> None:
    log = Log(queue)
    async with running(Worker(log.job), f"{URL} application_name={queue[:60]}"):
        for n in range(2):
            log.job.enqueue(database, n)
            await wait_until_settled(database, queue)
            kill = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = %s"
            assert value(database, kill, queue[:60]) == 2
    assert log.runs == [(0, 1), (1, 1)]


async def test_scheduled_jobs_can_be_replaced(database: psycopg.Connection, queue: str) -> None:
    log = Log(queue)
    async with running(Worker(log.job)):
        for n in range(3):
            log.job.with_options(after=0.5, unique_per_job="reminder").enqueue(database, n)
        at = datetime.now(UTC) + timedelta(seconds=0.5)
        once = log.job.with_options(at=at, transaction_id="once")
        assert once.enqueue(database, 3)
        assert log.runs == []
        await wait_for(lambda: len(log.runs) == 2)
    assert sorted(log.runs) == [(2, 1), (3, 1)]


async def test_jobs_past_their_deadline_become_dead_letters(database: psycopg.Connection, queue: str) -> None:
    log = Log(queue)
    worker = Worker(log.job)
    await worker.declare(URL)
    for n, seconds in [(1, 0), (2, 60)]:
        deadline = datetime.now(UTC) + timedelta(seconds=seconds)
        log.job.with_options(headers={"x-deadline": deadline.isoformat()}).enqueue(database, n)
    async with running(worker):
        await wait_until_settled(database, queue)
    assert log.runs == [(2, 1)]
    assert value(database, "SELECT reason FROM queen.dlq(%s)", queue) == "expired"


async def test_the_function_knows_its_job(database: psycopg.Connection, queue: str) -> None:
    contexts: list[Context] = []

    @job("other queue")
    def remember() -> None:
        contexts.append(current_job())

    chosen = remember.with_options(queue=queue, correlation_id="order 7", headers={"tenant": 1})
    job_id = chosen.enqueue(database)
    async with running(Worker(remember, queues=[queue])):
        await wait_until_settled(database, queue)
    [context] = contexts
    assert (context.job_id, context.queue, context.correlation_id) == (job_id, queue, "order 7")
    assert (context.headers, context.is_last_attempt) == ({"tenant": 1}, False)


async def test_jobs_of_unknown_types_wait_for_a_new_worker(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    log = Log(queue)
    log.job.enqueue(database, 1)

    @job(queue)
    def other() -> None: ...

    async with running(Worker(other, unknown_jobs_wait=600)):
        await wait_for(lambda: "given back for 10 s: no handler" in caplog.text)
    async with running(Worker(log.job)):
        await wait_until_settled(database, queue)
    assert log.runs == [(1, 1)]


@job("dead")
def fail() -> None:
    """Fail for good."""
    raise Fatal("no")


def dead_letters(database: psycopg.Connection, queue: str) -> int:
    """Return the number of dead letters of a queue."""
    return int(value(database, "SELECT count(*) FROM queen.dlq(%s)", queue))


@pytest.mark.parametrize(("suffix", "copies"), [("-dlq", {"-dlq": 2}), ("", {}), (None, {".dead": 2})])
async def test_the_suffix_for_dead_letters_is_stored_with_the_queue(
    database: psycopg.Connection, queue: str, suffix: str | None, copies: dict[str, int]
) -> None:
    failing = fail.with_options(queue=queue)
    for worker in (Worker(failing, dead_suffix=suffix), Worker(failing)):
        failing.enqueue(database)
        async with running(worker):
            await wait_until_settled(database, queue)
    assert dead_letters(database, queue) == 2
    sql = "SELECT substr(queue, %s), messages FROM queen.queues WHERE starts_with(queue, %s) AND queue <> %s"
    rows = database.execute(sql, [len(queue) + 1, queue, queue]).fetchall()
    assert dict(rows) == copies


async def test_a_replayed_job_has_all_its_attempts_again(database: psycopg.Connection, queue: str) -> None:
    firsts: list[tuple[int, bool]] = []

    @job(queue, retry=TWICE)
    def fail_first() -> None:
        with psycopg.connect(URL) as connection:
            firsts.append((current_job().attempt, current_job().first_time(connection)))
        if len(firsts) < 3:
            raise StopIteration

    fail_first.enqueue(database)
    async with running(Worker(fail_first)):
        await wait_until_settled(database, queue)
        database.execute("SELECT queen.dlq_move_v1(id) FROM queen.dlq(%s)", [queue])
        await wait_until_settled(database, queue)
    assert firsts == [(1, True), (2, False), (1, False)]


async def test_the_function_for_dead_letters_is_called_again_if_the_worker_ends(
    database: psycopg.Connection, queue: str
) -> None:
    calls: list[str] = []

    async def hang(context: Context, reason: str) -> None:
        calls.append(reason)
        await asyncio.Event().wait()

    def raise_error(context: Context, reason: str) -> None:
        calls.append(reason)
        raise ValueError

    failing = fail.with_options(queue=queue)
    failing.enqueue(database)
    async with running(Worker(failing, on_dead_letter=hang, grace=0.1)):
        await wait_for(lambda: calls)
    assert dead_letters(database, queue) == 0
    async with running(Worker(failing, on_dead_letter=raise_error)):
        await wait_until_settled(database, queue)
    assert dead_letters(database, queue) == 1
    assert calls == ["fatal error: no"] * 2


async def test_a_login_without_the_role_queen_admin_can_run_jobs(database: psycopg.Connection, queue: str) -> None:
    log = Log(queue)
    worker = Worker(log.job)
    await worker.declare(URL)
    log.job.enqueue(database, 1)
    async with running(worker, f"{URL} options='-c role=queen_consumer'"):
        await wait_until_settled(database, queue)
    assert log.runs == [(1, 1)]


async def test_a_queue_that_keeps_its_order_keeps_it(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    options = '{"parallel": "none", "maxDeliveries": 3}'
    database.execute("SELECT queen.configure(%s, %s)", [queue, options])
    await Worker(Log(queue).job).declare(URL)
    assert "keeps the order of its jobs, and so does the worker" in caplog.text
    mode = database.execute("SELECT options::jsonb ->> 'parallel' FROM queen.queue WHERE name = %s", [queue])
    assert mode.fetchone() == ("none",)


PROGRAM = """
import os, signal, sys, time, psycopg
from queen_jobs import Retry, Worker, job

url, queue = sys.argv[1:]

@job(queue, retry=Retry(attempts=2))
def task(n: int) -> None:
    with psycopg.connect(url) as connection:
        connection.execute("INSERT INTO run VALUES (%s, %s)", [queue, n])
    if n == 13:
        os.kill(os.getpid(), signal.SIGKILL)
    if n > 100:
        time.sleep(1000)

Worker(task, lease=1, grace=0.1, concurrency=20).run(url)
"""


def start_process(queue: str) -> subprocess.Popen[bytes]:
    """Run a worker in a process of its own. Its job 13 kills the process, and jobs from 101 on hang."""
    return subprocess.Popen([sys.executable, "-c", PROGRAM, URL, queue])


def push_tasks(database: psycopg.Connection, queue: str, numbers: range) -> None:
    """Enqueue jobs for the program."""
    body = "jsonb_build_object('job_type', 'task', 'payload', jsonb_build_object('n', n))"
    database.execute("CREATE TABLE IF NOT EXISTS run (queue text, n int)")
    database.execute(f"SELECT queen.push(%s, {body}) FROM unnest(%s::int[]) n", [queue, list(numbers)])


def runs(database: psycopg.Connection, queue: str) -> int:
    """Return how many jobs of the program have started."""
    return int(value(database, "SELECT count(*) FROM run WHERE queue = %s", queue))


async def test_killed_workers_lose_no_job(database: psycopg.Connection, queue: str) -> None:
    # Each delivery of job 13 takes a lease and a new process.
    database.execute("""SELECT queen.configure(%s, '{"maxDeliveries": 6}')""", [queue])
    push_tasks(database, queue, range(1, 21))
    process = start_process(queue)
    unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = %s"
    while value(database, unsettled, queue):
        if process.poll() is not None:
            process = start_process(queue)
        await asyncio.sleep(0.02)
    process.terminate()
    assert process.wait() == 0
    assert value(database, "SELECT count(DISTINCT n) FROM run WHERE queue = %s", queue) == 20
    sql = "SELECT reason, payload -> 'payload' ->> 'n' FROM queen.dlq(%s)"
    assert database.execute(sql, [queue]).fetchall() == [("max_deliveries", "13")]


async def test_a_stopped_process_ends_although_a_function_goes_on(database: psycopg.Connection, queue: str) -> None:
    push_tasks(database, queue, range(101, 103))
    with start_process(queue) as process:
        await wait_for(lambda: runs(database, queue) == 2)
        process.terminate()
        assert process.wait(10) == 0
    assert value(database, "SELECT processing FROM queen.queues WHERE queue = %s", queue) == 0


class UnprintableError(Exception):
    """An exception that has no text."""

    def __str__(self) -> str:
        raise ValueError


class IncompleteError(JobError):
    """An exception that does not call the constructor of its base class."""

    def __init__(self) -> None:
        pass


async def test_no_exception_of_a_function_ends_the_worker(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    errors = [
        UnprintableError(),
        IncompleteError(),
        StopIteration(),
        SystemExit(1),
        asyncio.CancelledError(),
        KeyError("to"),
    ]

    def fail(n: int) -> None:
        raise errors[n]

    async def fail_async(n: int) -> None:
        raise errors[n]

    never = Retry(attempts=1)
    jobs: list[Job[[int], Any]] = [
        job(queue, name="sync", retry=never)(fail),
        job(queue, name="async", retry=never)(fail_async),
    ]
    for n in range(len(errors)):
        for failing in jobs:
            failing.enqueue(database, n)
    async with running(Worker(*jobs)):
        await wait_until_settled(database, queue)
    rows = database.execute("SELECT error FROM queen.dlq(%s)", [queue]).fetchall()
    assert len(rows) == 2 * len(errors)
    assert sum("attempt 1: KeyError: 'to'" in error for (error,) in rows) == 2
    assert "Traceback" in caplog.text


def test_mistakes_are_errors(queue: str) -> None:
    log = Log(queue)
    for jobs in ([], [log.job, log.job]):
        with pytest.raises(ValueError, match="different names"):
            Worker(*jobs)
    with pytest.raises(ValueError, match="at least 1"):
        Worker(log.job, concurrency=0)
    with pytest.raises(TypeError, match="without names"):
        job(queue)(lambda *numbers: None)
    with pytest.raises(ValueError, match="a timeout is"):
        Worker(job(queue)(lambda: None), timeout=0)
    with pytest.raises(TypeError, match="needs a pause"):
        Deferred("busy", after=None)  # type: ignore[arg-type]


def test_pauses_double_up_to_the_longest_one() -> None:
    retry = Retry(jitter=0)
    assert [retry.pause(attempt) for attempt in range(1, 15)] == [*(2**n for n in range(12)), 3600, 3600]
    assert retry.pause(10**9) == 3600
    assert all(1.6 <= Retry().pause(2) <= 2.4 for _ in range(1000))
