"""Workers and subscribers take from `queen.use_defaults` what their program has not chosen."""

import math
import pickle
from copy import copy, deepcopy
from dataclasses import asdict, replace

import pytest
from psycopg.conninfo import make_conninfo

from conftest import ORIGINAL, URL, drain, pin_defaults, running, use_defaults, value, wait_until_settled
from queen_jobs import Fatal, JobError, Retry, Subscriber, Worker, current_job, job, publish
from queen_jobs._worker.defaults import Defaults


@pytest.fixture
def moved_to_0_4(database, queue):
    """Create the queue before the defaults `0.4`, with which a `Retry()` inherits nothing."""
    pin_defaults(database, ORIGINAL, "A queue keeps the defaults with which it was created")
    database.execute("SELECT queen.configure(%s)", [queue])
    pin_defaults(database, "0.4", "`retriesInherit`")
    yield
    database.execute("GRANT EXECUTE ON FUNCTION queen.defaults TO queen_consumer")


def failing(attempts):
    async def fail(event=None):
        if (context := current_job()).is_last_attempt:
            attempts[context.job_type] = (context.attempt, context.retry.max_pause)
        raise JobError("no", after=0)

    return fail


@pytest.mark.usefixtures("moved_to_0_4")
async def test_only_jobs_without_retries_get_those_of_the_database_if_the_login_may_read_them(database, queue):
    attempts, consumer = {}, make_conninfo(URL, options="-c role=queen_consumer")
    jobs = [job(queue, name="plain")(failing(attempts)), job(queue, name="own", retry=Retry())(failing(attempts))]

    async def check(url, plain):
        for one in jobs:
            one.enqueue(database)
        async with running(Worker(*jobs), url):
            await wait_until_settled(database, queue)
        assert attempts == {"plain": plain, "own": (5, 300)}

    await check(URL, (13, 3600))
    assert value(database, "SELECT queen.configure(%s) -> 'maxDeliveries'", queue) >= 20
    await check(consumer, (13, 3600))
    database.execute("REVOKE ALL ON FUNCTION queen.defaults FROM queen_consumer")
    await check(consumer, (5, 300))


@pytest.mark.usefixtures("moved_to_0_4")
async def test_only_handlers_without_retries_get_those_of_the_database(database, queue):
    attempts, subscriber = {}, Subscriber(queue, "g")
    for name, retry in [("plain", None), ("own", Retry())]:
        subscriber.on(name, retry=retry)(failing(attempts))
        publish(database, queue, {"type": name})
    async with running(subscriber.worker()):
        await wait_until_settled(database, queue)
    assert attempts == {"plain": (13, 3600), "own": (5, 300)}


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
async def test_the_time_limit_of_the_database_applies_unless_one_is_chosen(queue, of_worker, of_job, limit):
    subscriber = Subscriber(queue, "g", **of_worker)
    subscriber.on("fail", **of_job)(failing({}))
    for worker in [Worker(job(queue, **of_job)(failing({})), **of_worker), subscriber.worker()]:
        await worker.declare(URL)
        assert (worker.time_limit(worker.jobs["fail"]), worker.grace) == (limit, 25)


@pytest.mark.parametrize(("version", "most", "longest"), [("0.5", 5, 300), ("0.6", 13, 3600)])
async def test_omitted_members_of_a_retry_inherit_from_0_6_on(database, queue, version, most, longest):
    pin_defaults(database, version, "`retriesInherit`")
    retries = {"pause": Retry(max_pause=600), "few": Retry(attempts=2), "both": Retry(attempts=5, max_pause=300)}
    of_jobs, of_events, subscriber = {}, {}, Subscriber(f"{queue}-events", "g")
    jobs = [job(queue, name=name, retry=retry)(failing(of_jobs)) for name, retry in retries.items()]
    for one in jobs:
        one.enqueue(database)
        subscriber.on(one.name, retry=one.retry)(failing(of_events))
        publish(database, subscriber.queue, {"type": one.name}, key=one.name)
    for worker in (Worker(*jobs), subscriber.worker()):
        await drain(database, worker)
        assert worker.attempts == most
    assert of_jobs == of_events == {"pause": (most, 600), "few": (2, longest), "both": (5, 300)}


async def test_the_attempts_of_a_job_share_its_inherited_retries_until_it_gets_others(database, queue):
    seen = []

    @job(queue, retry=Retry())
    async def note():
        seen.append(current_job().retry)
        if len(seen) == 2:
            note.retry = Retry(attempts=5)

    note.enqueue_many(database, [{}] * 3)
    await drain(database, Worker(note, concurrency=1))
    assert [retry.attempts for retry in seen] == [13, 13, 5]
    assert seen[0] is seen[1]


async def test_the_retries_of_a_running_worker_follow_the_defaults_that_declare_reads(database, queue):
    pin_defaults(database, "0.5", "`retriesInherit`")
    attempts = []

    @job(queue, retry=Retry())
    async def note():
        attempts.append(current_job().max_attempts)
        use_defaults(database)
        await worker.declare(URL)

    worker = Worker(note, concurrency=1)
    note.enqueue_many(database, [{}] * 2)
    await drain(database, worker)
    assert attempts == [5, 13]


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


def test_inheriting_keeps_the_class_of_a_retry_and_leaves_the_original_alone():
    class Slow(Retry):
        def __init__(self):
            super().__init__(first_pause=600, jitter=0)

    own = Slow()
    inherited = Defaults(Retry(attempts=13, max_pause=3600), retries_inherit=True).retry_for(own)
    assert (type(inherited), inherited.attempts, inherited.pause(1)) == (Slow, 13, 600)
    assert asdict(own) == {"attempts": 5, "first_pause": 600, "factor": 2, "max_pause": 300, "jitter": 0}
    assert Retry() == Retry(attempts=5, max_pause=300) == replace(Retry())


async def test_a_dead_letter_shows_the_retries_of_its_job(database, queue):
    async def fail():
        raise Fatal("no")

    retries = {
        "own": Retry(attempts=1, first_pause=0.5, factor=1, max_pause=7, jitter=0.1),
        "endless": Retry(attempts=2, max_pause=math.inf, jitter=math.nan),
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


def test_a_retry_remembers_its_omitted_members_outside_of_vars():
    retry, defaults = Retry(max_pause=7), Defaults(Retry(attempts=13), retries_inherit=True)
    pickled = [pickle.loads(pickle.dumps(retry, protocol)) for protocol in (0, pickle.HIGHEST_PROTOCOL)]
    for one in (retry, copy(retry), deepcopy(retry), *pickled):
        assert vars(one) == asdict(retry)
        assert Retry(**vars(defaults.retry_for(one))) == Retry(attempts=13, max_pause=7)
