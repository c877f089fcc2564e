import asyncio
import threading
from collections import defaultdict
from contextlib import contextmanager
from datetime import timedelta

import psycopg
import pytest
from queen_jobs import Deferred, Fatal, JobError, LeaseLostError, Retry, Worker, cancel, current_job, job, job_state
from support import HOUR, URL, WEEK, column, db, dead_letters, options, rows, run_all, running, settled, until

QUICKLY = Retry(attempts=3, first_pause=0.001, factor=1.5, max_pause=timedelta(milliseconds=5), jitter=0)


def test_the_defaults_of_retries():
    retry = Retry()
    assert (retry.first_pause, retry.factor, retry.jitter) == (1, 2, 0.2)


async def test_an_exception_decides_what_becomes_of_a_job():
    runs, reported = defaultdict(list), []

    @job("outcomes", retry=QUICKLY)
    def act(kind):
        context = current_job()
        runs[kind].append((context.attempt, context.deferrals))
        if kind == "fatal":
            raise Fatal("no such mailbox")
        if kind == "broken":
            raise KeyError("broken")
        if kind == "flaky" and context.attempt == 1:
            raise JobError("busy", after=0)
        if kind == "deferred" and context.deferrals == 0:
            raise Deferred("wait", after=timedelta(0))

    ids = act.enqueue_many(db, [{"kind": kind} for kind in ("done", "fatal", "broken", "flaky", "deferred")])
    for message in ('{"job_type": "unknown", "payload": {}}', '{"job_type": "act", "payload": {}}', "[]"):
        db.execute("SELECT queen.push('outcomes', %s::jsonb)", [message])
    worker = Worker(act, unknown_jobs_wait=0, on_dead_letter=lambda c, reason: reported.append((c.job_id, reason)))
    await run_all(worker, "outcomes")
    assert runs == {
        "done": [(1, 0)],
        "fatal": [(1, 0)],
        "broken": [(1, 0), (2, 0), (3, 0)],
        "flaky": [(1, 0), (2, 0)],
        "deferred": [(1, 0), (1, 1)],
    }
    assert [job_state(db, "outcomes", job_id) for job_id in ids] == ["done", "dead", "dead", "done", "done"]
    assert dead_letters("outcomes") == [
        "decode_error",
        "fatal",
        "malformed_envelope",
        "no_handler",
        "retries_exhausted",
    ]
    assert len(reported) == 5
    assert "no such mailbox" in dict(reported)[ids[1]]
    broken = "SELECT job, traceback ~ 'KeyError' FROM queen.dlq('outcomes') WHERE error_code = 'retries_exhausted'"
    assert rows(broken) == [("act", True)]
    assert column("SELECT count(*) FROM queen.messages('outcomes.dead')") == [5]
    assert options("outcomes", "completedRetentionSeconds", "maxDeliveries") == [WEEK, 20]


async def test_an_async_function_has_a_time_limit():
    @job("timeout", timeout=0.01, retry=Retry(attempts=1))
    async def hang():
        await asyncio.sleep(HOUR)

    hang.enqueue(db)
    await run_all(Worker(hang), "timeout")
    assert dead_letters("timeout") == ["retries_exhausted"]


async def test_a_job_completes_in_the_transaction_of_its_change():
    db.execute("CREATE TABLE ledger (attempt int)")

    @job("ledger", retry=QUICKLY)
    def book():
        context = current_job()
        with psycopg.connect(URL) as connection:
            if context.first_time(connection):
                connection.execute("INSERT INTO ledger VALUES (%s)", [context.attempt])
            context.note(connection, {"percent": 100})
            if context.attempt == 1:
                raise JobError("rolled back")
            context.complete(connection)

    book.enqueue(db)
    await run_all(Worker(book), "ledger")
    assert column("SELECT attempt FROM ledger") == [2]
    notes = "SELECT t.data FROM queen.messages('ledger') m, queen.traces(m.partition_id, m.transaction_id) t"
    assert column(notes) == [{"percent": 100}]


async def test_a_cancelled_job_cannot_complete():
    seen = []

    @job("lost")
    def late():
        context = current_job()
        seen.extend([job_state(db, "lost", context.job_id), cancel(db, "lost", context.job_id)])
        try:
            context.complete(db)
        except LeaseLostError:
            seen.append("lost")

    late.enqueue(db)
    await run_all(Worker(late), "lost")
    assert seen == ["running", "running", "lost"]


async def test_each_group_gets_the_jobs_of_a_key_in_order():
    seen = defaultdict(list)

    @job("ordered", retry=QUICKLY)
    async def step(n):
        context = current_job()
        seen[context.group].append(n)
        if (n, context.attempt) == (0, 1):
            raise JobError("once more")

    ids = step.with_options(key="customer").enqueue_many(db, [{"n": n} for n in range(3)])
    for group in ("billing", "mail"):
        async with running(Worker(step, group=group, ordered=True, start="oldest")):
            await until(lambda group=group: job_state(db, "ordered", ids[2], group=group) == "done")
    assert seen == {"billing": [0, 0, 1, 2], "mail": [0, 0, 1, 2]}
    assert cancel(db, "ordered", ids[0], group="mail") == "done"


async def test_a_stop_gives_a_job_back_after_the_grace_time():
    contexts = []

    @job("stop")
    async def slow():
        contexts.append(current_job())
        await asyncio.sleep(HOUR if len(contexts) == 1 else 0)

    slow.enqueue(db)
    async with running(Worker(slow, grace=0.01, lease=timedelta(hours=1))):
        await until(lambda: contexts)
        assert not contexts[0].should_stop
    assert contexts[0].should_stop
    await run_all(Worker(slow), "stop")
    assert [context.attempt for context in contexts] == [1, 1]


async def test_a_context_surrounds_each_job_and_unknown_jobs_can_wait():
    threads = []

    @contextmanager
    def around():
        threads.append(threading.get_ident())
        yield

    known = job("around", name="known")(lambda: threads.append(threading.get_ident()))
    unknown = job("around", name="unknown")(lambda: None).enqueue(db)
    known.enqueue(db)
    async with running(Worker(known, around=around, unknown_jobs_wait=HOUR, concurrency=1)):
        await until(lambda: len(threads) == 2)
    assert threads[0] == threads[1] != threading.get_ident()
    assert job_state(db, "around", unknown) == "waiting"


async def test_a_worker_declares_its_queues():
    first = job("declared", name="first", rate=(14, 1))(lambda: None)
    second = job("declared-too", name="second")(lambda: None)
    rates = {"declared-too": (5, timedelta(minutes=1))}
    await Worker(first, second, rates=rates, keep_finished=timedelta(hours=1), dead_suffix="-dlq").declare(URL)
    names = ("rateLimit", "ratePeriodSeconds", "completedRetentionSeconds", "deadLetterTo", "maxDeliveries")
    assert options("declared", *names) == [14, 1, HOUR, "declared-dlq", 20]
    assert options("declared-too", *names) == [5, 60, HOUR, "declared-too-dlq", 20]
    with pytest.raises(ValueError):
        Worker(first, first)


async def test_a_worker_declares_its_schedules():
    seen = []

    @job("cron", cron="0 0 29 2 * Europe/Berlin")
    def report(pages=1):
        seen.append(pages)

    report.add_cron("long", "0 0 29 2 *", pages=9)
    schedules = "SELECT name, time_zone FROM queen.schedules WHERE queue = 'cron' ORDER BY 1"
    async with running(Worker(report)):
        await until(lambda: rows(schedules) == [("long", "UTC"), ("report", "Europe/Berlin")])
        db.execute("SELECT queen.run_schedule(queue, name) FROM queen.schedules WHERE queue = 'cron'")
        await settled("cron")
    assert sorted(seen) == [1, 9]
