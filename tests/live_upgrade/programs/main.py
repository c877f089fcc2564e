"""A subscriber or a worker with the last release's library. `../ledger.py` describes what they do."""

import logging
import os
import sys
from dataclasses import dataclass
from datetime import timedelta

from psycopg import Connection
from psycopg_pool import ConnectionPool
from queen_jobs import Retry, Subscriber, Worker, current_job, job, once

DATABASE = os.environ["DATABASE_URL"]
INSERT = "INSERT INTO ledger (consumer, key, n, attempt) VALUES (%s, %s, %s, %s)"
RETRY = Retry(attempts=10, first_pause=0.2, factor=1)
pool = ConnectionPool(DATABASE, min_size=1, max_size=5, open=True)


@dataclass
class Entry:
    key: str
    n: int
    fails: bool
    delay: int


def book(consumer: str, entry: Entry, tx: Connection) -> None:
    attempt = current_job().attempt
    tx.execute(INSERT, [consumer, entry.key, entry.n, attempt])
    if entry.fails and attempt == 1:
        raise ValueError("the first attempt fails")


@job("python", name="entry", retry=RETRY)
@once(pool)
def on_job(key: str, n: int, fails: bool, delay: int, tx: Connection) -> None:
    book("python worker", Entry(key, n, fails, delay), tx)


subscriber = Subscriber("shop", "python", concurrency=4)


@subscriber.on("entry", retry=RETRY)
@once(pool)
def on_event(entry: Entry, tx: Connection) -> None:
    (on_job.with_options(after=timedelta(seconds=entry.delay)) if entry.delay else on_job).enqueue(tx, **vars(entry))
    book("python subscriber", entry, tx)


logging.basicConfig(level=logging.INFO)
with pool:
    (subscriber if sys.argv[1] == "subscriber" else Worker(on_job, concurrency=4)).run(DATABASE)
