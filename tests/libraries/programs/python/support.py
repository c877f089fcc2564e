import asyncio
import os
from contextlib import asynccontextmanager

import psycopg

URL = os.environ["DATABASE_URL"]
HOUR = 3600
WEEK = 7 * 24 * HOUR

db = psycopg.connect(URL, autocommit=True)


def rows(sql, *arguments):
    return db.execute(sql, arguments).fetchall()


def column(sql, *arguments):
    return [row[0] for row in rows(sql, *arguments)]


def options(queue, *names):
    [all_options] = column("SELECT queen.configure(%s)", queue)
    return [all_options[name] for name in names]


def dead_letters(queue):
    return column("SELECT error_code FROM queen.dlq(%s) ORDER BY 1", queue)


async def until(condition):
    async with asyncio.timeout(120):
        while not condition():
            await asyncio.sleep(0.02)


async def settled(queue):
    """Wait until all jobs that are due are done or dead letters."""
    sql = """SELECT pending + processing = 0 AND NOT EXISTS (SELECT FROM queen.timers t WHERE t.queue = q.queue AND deliver_at <= now())
               FROM queen.queues q WHERE queue = %s"""
    await until(lambda: column(sql, queue) == [True])


@asynccontextmanager
async def running(worker):
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(worker.run_until(URL, stop.wait()))
        yield
        stop.set()


async def run_all(worker, *queues):
    async with running(worker):
        for queue in queues:
            await settled(queue)
