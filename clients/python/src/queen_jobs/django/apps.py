"""The application's configuration."""

from typing import Any

from django.apps import AppConfig
from django.core import checks
from django.db import connections
from django.db.backends.signals import connection_created

from ._test_databases import extend_flush
from .backend import backends


class QueenJobsConfig(AppConfig):
    """Gives the application a label of its own, which would otherwise be `django`."""

    name = "queen_jobs.django"
    label = "queen_jobs"

    def ready(self) -> None:
        """Register the check, and the cleanup after tests."""
        checks.register(_check_databases)
        connection_created.connect(extend_flush)


def _check_databases(**_: Any) -> list[Any]:
    """Warn of a backend whose first `enqueue` would fail. Tests with `capture` work all the same."""
    return [
        checks.Warning(
            f'TASKS["{backend.alias}"] needs PostgreSQL, but the database `{backend.database}` is {vendor}.',
            hint="Use PostgreSQL, or name another database in the backend's option DATABASE.",
            id="queen_jobs.W001",
        )
        for backend in backends()
        if (vendor := connections[backend.database].vendor) != "postgresql"
    ]
