"""Decides how an attempt under `once` has ended. Where the handler cannot know, PostgreSQL is asked."""

import asyncio
import logging
from contextlib import suppress

import psycopg

from .database import TRANSACTION_STATUS
from .once_run import OnceRun
from .policy import COMMITTED, LEASE_LOST, SKIPPED, CommittedEarlyError, JobError, Settlement, hide_parameters
from .worker_connection import WorkerConnection

logger = logging.getLogger("queen_jobs")

STATUS_PAUSES = (0, 0.05, 0.25, 1)
"""The pauses before each question about a transaction whose end is not known, in seconds."""


async def outcome_of(run: OnceRun, error: BaseException | None, connection: WorkerConnection) -> Settlement | None:
    """Return the result, or `None` if the usual rules apply. An exception replaces that of the handler."""
    if run.transaction_id is None:
        return None
    if run.has_lost_lease:
        return LEASE_LOST
    if isinstance(error, CommittedEarlyError):
        raise error
    if run.is_committed or await _has_committed(run, connection):
        if not run.is_commit_sent:
            raise CommittedEarlyError from error
        if isinstance(error, Exception):
            hide_parameters(error)
            logger.warning("job %s is done, although an error followed its commit", run.context.job_id, exc_info=error)
        return COMMITTED if any(run.is_new) else SKIPPED
    run.context.is_completed = False
    if error is None:
        raise JobError("the transaction of `once` did not commit: its source or a decorator has hidden the cause")
    return None


async def _has_committed(run: OnceRun, connection: WorkerConnection) -> bool:
    """Return false if that stays unknown. The broker refuses the failure of a job that is completed."""
    for pause in STATUS_PAUSES:
        await asyncio.sleep(pause)
        with suppress(psycopg.Error):
            # A cancelled statement would hold up the settlements.
            [(status,)] = await asyncio.shield(connection.fetch(TRANSACTION_STATUS, {"id": run.transaction_id}))
            if status != "in progress" or not run.is_commit_sent:
                return bool(status == "committed")
    return False
