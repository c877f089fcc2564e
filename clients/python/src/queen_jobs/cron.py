"""The schedules of a worker.

The database stores one job for each time, so the workers need no leader. A schedule that no worker keeps any more
ends by itself.
"""

import asyncio
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, field

import psycopg
from psycopg import errors

from .database import KEEP_SCHEDULE, TRY_SCHEDULE
from .keep import Kept
from .worker_connection import MAX_DEADLINE, connect, connection_parameters, missing_grant, set_role, shut_down_socket


@dataclass(frozen=True)
class Schedule:
    """The arguments of `queen.schedule`. `content` is a JSON object with `body` and `headers`."""

    queue: str
    name: str
    cron: str
    partition: str
    content: str = field(repr=False)

    def kept_by(self, worker: str) -> Kept:
        """Return what keeps the schedule alive for the worker with this name."""
        return Kept(f"the schedule `{self.name}`", "queen_producer", KEEP_SCHEDULE, {**asdict(self), "worker": worker})

    async def check(self, database: str) -> None:
        """Raise an error if the database would refuse the schedule. Nothing is stored."""
        connection, role = await connect(connection_parameters(database))
        async with connection, AsyncExitStack() as stack:
            stack.callback(asyncio.get_running_loop().call_later(MAX_DEADLINE, shut_down_socket, connection).cancel)
            await connection.set_isolation_level(psycopg.IsolationLevel.READ_COMMITTED)
            await connection.set_read_only(False)
            # The database reads the expression before it waits for a lock.
            with self.explaining_refusals(), suppress(errors.LockNotAvailable):
                async with connection.transaction(force_rollback=True):
                    await set_role(connection, role)
                    try:
                        await connection.execute(TRY_SCHEDULE, asdict(self))
                    except errors.InvalidParameterValue as error:
                        if not str(error).startswith("runs "):
                            raise

    @contextmanager
    def explaining_refusals(self) -> Iterator[None]:
        """Name the schedule in the errors that its user has to mend."""
        try:
            yield
        except errors.InvalidParameterValue as error:
            parts = (error.diag.message_primary, error.diag.message_detail, error.diag.message_hint)
            reason = "\n".join(filter(None, parts))
            raise ValueError(f"the schedule `{self.name}` is refused: {reason}") from None
        except errors.InsufficientPrivilege as error:
            needed = "the permission to push" if missing_grant(error) else "the role queen_producer"
            error.add_note(f"The schedule `{self.name}` needs {needed}.")
            raise
