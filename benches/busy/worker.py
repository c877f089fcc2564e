"""Enqueues one job, and runs workers of the Python library on two queues: worker.py DATABASE WORKERS."""

import asyncio
import sys

import psycopg
from queen_jobs import Worker, job


@job("q", name="nothing")
async def nothing() -> None:
    """Do nothing."""


@job("other")
async def never() -> None:
    """Make the workers watch a second queue."""


async def work(database: str, count: int) -> None:
    """Run until the process is killed."""
    await asyncio.gather(*(Worker(nothing, never).run_until(database, asyncio.Event().wait()) for _ in range(count)))


if __name__ == "__main__":
    with psycopg.connect(sys.argv[1]) as connection:
        nothing.enqueue(connection)
    asyncio.run(work(sys.argv[1], int(sys.argv[2])))
