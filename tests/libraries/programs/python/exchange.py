"""One version of the library leaves jobs, and another one runs them."""

import psycopg
from queen_jobs import Fatal, JobError, Worker, current_job, job
from support import HOUR, URL, column, db, run_all, running, until

seen = []


@job("exchange")
def task(kind, text=""):
    context = current_job()
    with psycopg.connect(URL) as connection:
        is_first = context.first_time(connection)
    seen.append((kind, text, context.attempt, is_first, context.correlation_id, context.headers.get("tenant")))
    if kind == "dead" and is_first:
        raise Fatal("not now")
    if kind == "retried" and is_first:
        raise JobError("not now", after=HOUR)


def enqueue_unique_jobs(text):
    task.with_options(unique_per_job="u", key="customer").enqueue(db, "unique", text)
    task.with_options(unique_per_job="s", key="customer", after=HOUR).enqueue(db, "replaced", text)
    task.with_options(transaction_id="t").enqueue(db, "repeated", text)


async def enqueue():
    task.add_cron("leap day", "0 0 29 2 *", "schedule")
    task.enqueue_many(db, [{"kind": "dead"}, {"kind": "retried"}])
    async with running(Worker(task)):
        await until(lambda: len(seen) == 2)
    task.with_options(correlation_id="c", headers={"tenant": 7}).enqueue(db, "plain", "é😀")
    task.with_options(priority="urgent").enqueue(db, "urgent")
    task.with_options(after=HOUR).enqueue(db, "later")
    enqueue_unique_jobs("first")


async def work():
    enqueue_unique_jobs("second")
    ids = "SELECT message_id FROM queen.timers UNION ALL SELECT message_id FROM queen.messages('exchange')"
    assert column(f"SELECT queen.run_now('exchange', message_id) FROM ({ids}) m").count("due") == 3
    db.execute("SELECT queen.dlq_move_v1(id) FROM queen.dlq('exchange')")
    db.execute("SELECT queen.run_schedule('exchange', 'leap day')")
    await run_all(Worker(task, concurrency=1), "exchange")
    assert seen[0][0] == "urgent", seen
    assert sorted(seen) == [
        ("dead", "", 1, False, None, None),
        ("later", "", 1, True, None, None),
        ("plain", "é😀", 1, True, "c", 7),
        ("repeated", "first", 1, True, None, None),
        ("replaced", "second", 1, True, None, None),
        ("retried", "", 2, False, None, None),
        ("schedule", "", 1, True, None, None),
        ("unique", "first", 1, True, None, None),
        ("urgent", "", 1, True, None, None),
    ], seen
