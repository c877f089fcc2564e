"""What the services in Python share."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from psycopg import Connection
from psycopg_pool import ConnectionPool
from queen_jobs import current_job

QUEUE = "orders_example"

pool = ConnectionPool(
    os.environ["DATABASE_URL"], min_size=0, max_size=4, check=ConnectionPool.check_connection, open=True
)


@contextmanager
def handling() -> Iterator[Connection]:
    """Open a transaction that also completes the handler's event, so that its changes happen exactly once."""
    event = current_job()
    with pool.connection() as connection:
        connection.execute("INSERT INTO handled VALUES (%s, %s)", [event.group, event.job_id])
        yield connection
        event.complete(connection)
