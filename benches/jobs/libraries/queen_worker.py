"""Runs one part of a measurement with clients/python. The arguments and the output are those of src/main.rs."""

import asyncio
import json
import logging
import os
import sys
import time
from collections import Counter
from contextlib import suppress

import psycopg
from queen_jobs import Retry, Worker, job

URL = os.environ["DATABASE_URL"]
COMMAND = json.loads(sys.argv[2])


class Jobs:
    """As in src/jobs.rs."""

    attempts: Counter[int] = Counter()
    done = 0
    first = last = 0.0
    all_done = asyncio.Event()


async def run_job(n: int) -> None:
    now = time.perf_counter()
    Jobs.attempts[n] += 1
    Jobs.first = Jobs.first or now
    if "queues" in COMMAND and n % 100 == 0:
        show(started=n)
    if COMMAND.get("failures") and n % 20 == 0 and Jobs.attempts[n] <= 2:
        raise RuntimeError("the job fails on purpose")
    Jobs.last = now
    Jobs.done += 1
    if Jobs.done == COMMAND["jobs"]:
        Jobs.all_done.set()


# Each queue has one type of job. All settings but the concurrency and the pause after a failure are the defaults.
QUEUES = ["noop", *(f"q{n:02}" for n in range(1, COMMAND.get("queues", 1)))]
noop, *others = (job(queue, name=queue, retry=Retry(attempts=3, factor=1))(run_job) for queue in QUEUES)


def show(**figures: float) -> None:
    print(json.dumps(figures), flush=True)


async def install() -> None:
    async with await psycopg.AsyncConnection.connect(URL, autocommit=True) as connection:
        await connection.execute("CREATE EXTENSION queen")
        # A worker declares its queue.
        await Worker(noop, until_empty=True).run_until(URL, asyncio.Event().wait())
        for first in range(0, COMMAND["jobs"], 1000):
            await noop.enqueue_many(connection, [{"n": n} for n in range(first, min(first + 1000, COMMAND["jobs"]))])


async def work() -> None:
    async def end() -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(Jobs.all_done.wait(), COMMAND["seconds"])

    show(jobs=0)
    await Worker(noop, *others, concurrency=COMMAND["concurrency"]).run_until(URL, end())


async def transactions() -> None:
    async with await psycopg.AsyncConnection.connect(URL) as connection:
        show(jobs=0)
        Jobs.first = time.perf_counter()
        for n in range(COMMAND["jobs"]):
            await connection.execute("INSERT INTO customer (id, email) VALUES (%s, 'ada@example.com')", [n])
            await noop.enqueue(connection, n)
            await connection.commit()
        Jobs.last = time.perf_counter()
        Jobs.done = COMMAND["jobs"]


logging.disable()  # the worker logs each failure
asyncio.run({"install": install, "work": work, "transactions": transactions}[COMMAND["run"]]())
show(jobs=Jobs.done, seconds=Jobs.last - Jobs.first)
