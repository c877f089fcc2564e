"""Runs the old or the new code of a service, which records in the table `handled` when each event ran."""

import os
import sys
import time

import psycopg
from queen_jobs import Subscriber

URL = os.environ["DATABASE_URL"]

if sys.argv[1] == "old":
    subscriber = Subscriber("shop", "billing", rate=(500, 1), concurrency=4)
    types = ["Placed"]
else:
    subscriber = Subscriber("shop", "billing", rate=(900, 1), concurrency=4, ordered=False)
    types = ["Placed", "Paid"]


@subscriber.on(*types)
def handle(event: dict[str, object]) -> None:
    with psycopg.connect(URL, autocommit=True) as connection:
        connection.execute("INSERT INTO handled (n) VALUES (%s)", [event["n"]])
        # The test holds this lock to keep handlers running.
        connection.execute("SELECT pg_advisory_xact_lock_shared(1)")
        time.sleep(0.02)
        connection.execute("UPDATE handled SET ended = clock_timestamp() WHERE n = %s", [event["n"]])


subscriber.run(URL)
