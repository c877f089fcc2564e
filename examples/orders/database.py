"""What the services in Python share."""

import os

from psycopg import Connection
from psycopg_pool import ConnectionPool
from queen_jobs import current_job

QUEUE = "orders_example"

keepalives = {"connect_timeout": 3, "keepalives_idle": 10, "keepalives_interval": 5, "tcp_user_timeout": 15_000}
pool = ConnectionPool(
    os.environ["DATABASE_URL"],
    min_size=0,
    max_size=17,  # one more than a subscriber's concurrency
    check=ConnectionPool.check_connection,
    kwargs=keepalives,
    open=True,
)


def note_handled(tx: Connection) -> None:
    """Note the handler's event, so that the story can check the order of each key."""
    event = current_job()
    tx.execute("INSERT INTO handled VALUES (%s, %s)", [event.group, event.job_id])
