"""Writes to the log what a worker leaves behind that has run until its queues were empty."""

from collections.abc import Sequence

import psycopg

from .._common.log import logger
from .connection import WorkerConnection, explain
from .statements import COUNT_SCHEDULED, COUNT_WAITING, MAY_COUNT

MAX_COUNTED = 10_000
"""`queen.job_counts` stops there."""


async def warn_of_left_messages(connection: WorkerConnection, queues: Sequence[str], group: str) -> None:
    """Count only what the login may count, because PostgreSQL would log a refusal."""
    arguments = {"queues": queues, "group": group}
    try:
        [(may_count_waiting, may_count_scheduled)] = await connection.fetch(MAY_COUNT, {})
        if may_count_waiting:
            for queue, messages in await connection.fetch(COUNT_WAITING, arguments):
                logger.warning(
                    "the worker ends, but %s message(s) of the queue `%s` wait for the group `%s`, "
                    "which may be paused or have blocked keys",
                    messages,
                    queue,
                    group,
                )
        if may_count_scheduled:
            for queue, messages in await connection.fetch(COUNT_SCHEDULED, arguments):
                count = messages if messages < MAX_COUNTED else f"at least {messages}"
                logger.warning("the worker ends, but the queue `%s` has %s scheduled message(s)", queue, count)
        else:
            logger.info("the worker ends, and may leave scheduled messages: only a queen_viewer can count them")
    except psycopg.Error as error:
        logger.info("cannot count the messages that the worker leaves behind: %s", explain(error))
