"""Recognizes the databases of Django's test runners, and deletes their jobs whenever Django empties their tables."""

import sys
from functools import partial
from typing import Any

from django.db import DatabaseError, transaction
from django.db.backends.base.creation import TEST_DATABASE_PREFIX

from .._common.log import warn_once

_HAS_EXTENSION = "SELECT 1 FROM pg_extension WHERE extname = 'queen'"
# An erased queue stays, so the empty ones can be as many as the tests.
# A delayed job, or the last one of a flow, creates its queue only when it is due.
_QUEUES = """SELECT queue FROM queen.queues WHERE messages > 0 OR dead_letters > 0
             UNION SELECT queue FROM queen.timers
             UNION SELECT queue FROM queen.flows WHERE ended_at IS NULL"""
_ERASE = "SELECT queen.erase(%s, NULL, 'Django has flushed its test database', whole_queue => true)"


def is_test_database(connection: Any) -> bool:
    """Whether this process runs tests, and the database has the name of a test database.

    Neither is enough: a staging database may be called `test_shop`, and pytest can be pointed at a real one.
    """
    # `setup_test_environment` leaves no public sign. `mail.outbox` also exists wherever mail is kept in memory.
    if not hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data"):
        return False
    name, chosen = connection.settings_dict["NAME"] or "", connection.settings_dict.get("TEST", {}).get("NAME")
    original, _, clone_number = name.rpartition("_")
    return name.startswith(TEST_DATABASE_PREFIX) or name == chosen or (original == chosen and clone_number.isdigit())


def extend_flush(connection: Any, **_: Any) -> None:
    """Let the flush after a transactional test delete its jobs, too. Receives the signal `connection_created`.

    The only signal of a flush is `post_migrate`, which Django omits with `serialized_rollback` or `available_apps`.
    """
    if connection.vendor == "postgresql" and is_test_database(connection):
        flush = connection.ops.execute_sql_flush
        if getattr(flush, "func", None) is not _flush_with_jobs:
            connection.ops.execute_sql_flush = partial(_flush_with_jobs, connection, flush)


def _flush_with_jobs(connection: Any, flush: Any, sql_list: list[str]) -> None:
    flush(sql_list)
    # After the tests, the same object connects to the real database again.
    if is_test_database(connection) and _fetch_or_warn(connection, _HAS_EXTENSION):
        for [queue] in _fetch_or_warn(connection, _QUEUES):
            _fetch_or_warn(connection, _ERASE, queue)


def _fetch_or_warn(connection: Any, sql: str, *arguments: str) -> list[Any]:
    """Return the rows, or none after an error: a test that leaves its jobs behind must not fail for that."""
    try:
        with transaction.atomic(using=connection.alias), connection.cursor() as cursor:
            # `erase` refuses other levels, and waits for transactions that a test has left open.
            cursor.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
            cursor.execute("SET LOCAL statement_timeout = '30s'")
            cursor.execute(sql, arguments)
            return list(cursor.fetchall())
    except DatabaseError as error:
        warn_once(
            "the jobs of one test stay for the next: %s. Deleting them needs the role queen_admin",
            str(error).partition("\n")[0],
        )
        return []
