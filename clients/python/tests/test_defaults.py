"""Workers and subscribers take from `queen.use_defaults` what their program has not chosen."""

import math

import pytest
from psycopg.conninfo import make_conninfo

from conftest import URL, running, value, wait_until_settled
from queen_jobs import JobError, Retry, Subscriber, Worker, current_job, job, publish
from queen_jobs._worker.defaults import delayed_jobs_are_linked


@pytest.fixture(autouse=True)
def recommended(database, queue):
    database.execute("SELECT queen.configure(%s)", [queue])
    database.execute("SELECT queen.use_defaults('0.4')")
    yield
    database.execute("SELECT queen.use_defaults(NULL); GRANT EXECUTE ON FUNCTION queen.defaults TO queen_consumer")
    delayed_jobs_are_linked.clear()


def failing(attempts):
    async def fail(event=None):
        if (context := current_job()).is_last_attempt:
            attempts[context.job_type] = (context.attempt, context.retry.max_pause)
        raise JobError("no", after=0)

    return fail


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
