"""What workers and subscribers do in a plain `CREATE EXTENSION`, if their program has chosen nothing."""

import asyncio
import math
import pickle
from copy import copy, deepcopy
from dataclasses import asdict, replace

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from conftest import URL, drain, running, value, wait_for
from queen_jobs import Context, Fatal, JobError, Retry, Subscriber, Worker, current_job, job, once, publish


def failing(attempts):
    async def fail(event=None):
        if (context := current_job()).is_last_attempt:
            attempts[context.job_type] = (context.attempt, context.retry.max_pause)
        raise JobError("no", after=0)

    return fail


async def test_a_retry_has_13_attempts_and_a_longest_pause_of_an_hour_unless_it_chooses(database, queue):
    retries = {"none": None, "plain": Retry(), "pause": Retry(max_pause=600), "few": Retry(attempts=2)}
    of_jobs, of_events, subscriber = {}, {}, Subscriber(f"{queue}-events", "g")
    jobs = [job(queue, name=name, retry=retry)(failing(of_jobs)) for name, retry in retries.items()]
    for one in jobs:
        one.enqueue(database)
        subscriber.on(one.name, retry=retries[one.name])(failing(of_events))
        publish(database, subscriber.queue, {"type": one.name}, key=one.name)
    for worker in (Worker(*jobs), subscriber.worker()):
        await drain(database, worker)
    assert of_jobs == of_events == {"none": (13, 3600), "plain": (13, 3600), "pause": (13, 600), "few": (2, 3600)}
    assert value(database, "SELECT queen.configure(%s) -> 'maxDeliveries'", queue) == 20
    assert Context().max_attempts == 13


def test_a_retry_can_be_copied_and_pickled():
    retry = Retry(max_pause=7)
    for one in (copy(retry), deepcopy(retry), replace(retry), pickle.loads(pickle.dumps(retry))):
        assert asdict(one) == {"attempts": 13, "first_pause": 1, "factor": 2, "max_pause": 7, "jitter": 0.2}


@pytest.mark.parametrize(
    ("of_worker", "of_job", "limit"),
    [
        ({}, {}, 3600),
        ({"timeout": None}, {}, None),
        ({"timeout": math.inf}, {}, None),
        ({}, {"timeout": None}, None),
        ({}, {"timeout": 7200}, 7200),
        ({"timeout": 9}, {"timeout": None}, 9),
        ({"timeout": 9}, {"timeout": math.inf}, None),
    ],
)
def test_the_time_limit_is_an_hour_unless_one_is_chosen(queue, of_worker, of_job, limit):
    subscriber = Subscriber(queue, "g", **of_worker)
    subscriber.on("fail", **of_job)(failing({}))
    for worker in [Worker(job(queue, **of_job)(failing({})), **of_worker), subscriber.worker()]:
        assert (worker.time_limit(worker.jobs["fail"]), worker.grace) == (limit, 25)


async def test_a_dead_letter_shows_the_retries_of_its_job(database, queue):
    async def fail():
        raise Fatal("no")

    retries = {
        "own": Retry(attempts=1, first_pause=0.5, factor=1, max_pause=7, jitter=0.1),
        "endless": Retry(attempts=2, max_pause=math.inf, first_pause=math.nan),
        "text": Retry(jitter="0.1"),
    }
    jobs = [job(queue, name=name, retry=retry)(fail) for name, retry in retries.items()]
    for one in jobs:
        one.enqueue(database)
    await drain(database, Worker(*jobs))
    shown = dict(database.execute("SELECT job, retry_policy FROM queen.dlq(%s)", [queue]).fetchall())
    assert shown.keys() == retries.keys()
    own = {"retryLimit": 0, "retryBackoff": "fixed", "retryDelay": 500, "retryMaxDelay": 7000, "retryJitter": 0.1}
    assert own.items() <= shown["own"].items()
    assert (shown["endless"]["retryLimit"], shown["endless"]["retryBackoff"]) == (1, "exponential")


async def test_a_worker_does_not_shorten_the_retention_of_an_administrator(database, queue):
    year = 365 * 86_400
    database.execute("SELECT queen.configure(%s, jsonb_build_object('completedRetentionSeconds', %s))", [queue, year])
    await Worker(job(queue, name="task")(lambda: None), keep_finished=1).declare(URL)
    assert value(database, "SELECT queen.configure(%s) -> 'completedRetentionSeconds'", queue) == year


async def test_the_dead_letter_of_a_subscriber_blocks_its_key(database, queue):
    subscriber, applied = Subscriber(queue, "ledger"), []

    @subscriber.on("Opened")
    def open_account(event):
        raise Fatal("no")

    subscriber.on("Withdrawn")(lambda event: applied.append(current_job().key))
    for kind, key in [("Opened", 7), ("Withdrawn", 7), ("Withdrawn", 8)]:
        publish(database, queue, {"type": kind}, key=key)
    async with running(subscriber.worker()):
        await wait_for(lambda: applied and not value(database, "SELECT queen.has_work(%s, 'ledger')", queue))
    blocked = database.execute("SELECT partition, waiting FROM queen.blocked_keys WHERE queue = %s", [queue])
    assert (applied, blocked.fetchall()) == (["8"], [("7", 1)])


@pytest.mark.parametrize(("kept_days", "calls"), [(365, 1), (7, 2)])
async def test_once_remembers_an_event_for_as_long_as_its_queue_keeps_it(own_database, kept_days, calls):
    subscriber, seen = Subscriber("q", "ledger"), []

    @subscriber.on("Paid")
    @once(lambda: psycopg.connect(URL, dbname=own_database.info.dbname))
    def book(event, tx):
        seen.append(event)

    retention = "SELECT queen.configure('q', jsonb_build_object('completedRetentionSeconds', %s))"
    own_database.execute(retention, [kept_days * 86_400])
    publish(own_database, "q", {"type": "Paid"})
    await drain(own_database, subscriber.worker())
    assert own_database.execute("UPDATE queen.processed_in_group SET at = at - interval '40 days'").rowcount == 1
    own_database.execute("SELECT queen.maintain()")
    own_database.execute("SELECT queen.seek('q', 'ledger', to_timestamp => now() - interval '1 day')")
    await drain(own_database, subscriber.worker())
    assert len(seen) == calls


async def test_a_job_of_newer_code_waits_for_a_worker_that_knows_it(database, queue, caplog):
    ran = []
    old, new = job(queue, name="old")(lambda: None), job(queue, name="new")(lambda: ran.append(current_job().attempt))
    job_id = new.enqueue(database)
    caplog.set_level("INFO")
    async with running(Worker(old)):
        await wait_for(lambda: "no handler" in caplog.text)
    assert value(database, "SELECT count(*) FROM queen.dlq(%s)", queue) == 0
    database.execute("SELECT queen.run_now(%s, %s)", [queue, job_id])
    await drain(database, Worker(old, new))
    assert ran == [1]


@pytest.mark.parametrize(("key", "shown"), [("order-7", ', key="order-7"'), ("ada@example.com", "")])
async def test_the_log_of_a_failure_shows_its_key_only_if_that_is_an_id(database, queue, caplog, key, shown):
    caplog.set_level("DEBUG", "queen_jobs")
    subscriber = Subscriber(f"{queue}-events", "g")
    task = job(queue, retry=Retry(attempts=2))(subscriber.on("fail", retry=Retry(attempts=2))(failing({})))
    task.with_options(key=key, unique_per_job=key).enqueue(database)
    publish(database, subscriber.queue, {"type": "fail"}, key=key)
    for worker in (Worker(task), subscriber.worker()):
        await drain(database, worker)
        assert caplog.text.count(f"(fail in {worker.queues[0]}{shown}), attempt") == 2
    assert caplog.text.count(key) == (4 if shown else 0)


async def test_a_worker_refuses_an_older_extension(own_database):
    own_database.execute("UPDATE pg_extension SET extversion = '0.8.0' WHERE extname = 'queen'")
    worker = Worker(job("q", name="task")(lambda: None), until_empty=True)
    with pytest.raises(psycopg.NotSupportedError, match=r"needs queen 0\.9 or later.* 0\.8\.0.*EXTENSION queen UPDATE"):
        await worker.run_until(make_conninfo(URL, dbname=own_database.info.dbname), asyncio.sleep(60))


async def test_an_attempt_sees_the_changed_members_of_a_subclass_of_retry(database, queue):
    class Adjustable(Retry):
        level = 0

    retry, levels = Adjustable(), []

    @job(queue, retry=retry)
    async def note():
        levels.append(current_job().retry.level)
        retry.level += 1

    note.enqueue_many(database, [{}] * 2)
    await drain(database, Worker(note, concurrency=1))
    assert levels == [0, 1]
