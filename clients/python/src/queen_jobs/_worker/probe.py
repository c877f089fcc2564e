"""Touches a file while the worker can start jobs, for the probe of a container."""

import asyncio
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from tempfile import TemporaryFile

from .._common.log import logger

PERIOD = 1.0
"""The time between two touches, in seconds."""


class Readiness(Enum):
    """What the pops of a worker have shown."""

    NOT_READY = auto()
    """It has made none, or the database lacks the function, or the login lacks the right."""
    QUEUE_UNAVAILABLE = auto()
    """They fail for another reason, such as a missing encryption key."""
    READY = auto()
    """One has succeeded, even without messages. No later failure changes that."""

    @classmethod
    def after_failure(cls, sqlstate: str | None) -> "Readiness":
        """Return the state of a worker whose pops have all failed, the last one with this error."""
        return cls.NOT_READY if (sqlstate or "").startswith(("42", "0A")) else cls.QUEUE_UNAVAILABLE


def are_ready(workers: Collection[Readiness]) -> bool:
    """Return whether a process with these workers is ready. One unavailable queue must not stop the work on others."""
    return Readiness.READY in workers and Readiness.NOT_READY not in workers


class HealthFile:
    """The file of one running worker.

    It appears after the first pop that succeeds. A blocked event loop ends the touches; a later outage does not.
    It is gone while the login lacks the role or the grant for a queue.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = Path(path)
        self.can_start_jobs: Callable[[], bool] = bool
        self.lacks_grant: Callable[[], bool] = bool
        try:
            # That of a killed process must not pass for this one's.
            if self._path.is_file():
                with suppress(OSError):
                    self._path.unlink()
            if not self._path.exists():
                TemporaryFile(dir=self._path.parent).close()
        except OSError as error:
            raise ValueError(f"cannot write the health file {self._path}: {error.strerror}") from None
        self._has_warned = False
        self._timer = asyncio.get_running_loop().call_later(PERIOD, self.touch)

    def touch(self) -> None:
        """Touch the file now and every second, if the worker can start jobs."""
        self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(PERIOD, self.touch)
        try:
            if self.lacks_grant():
                self._path.unlink(missing_ok=True)
            elif self.can_start_jobs():
                self._path.touch()
        except OSError as error:
            if not self._has_warned:
                logger.warning("cannot write the health file %s: %s", self._path, error.strerror)
            self._has_warned = True

    def remove(self) -> None:
        """End the touches, and delete the file."""
        self._timer.cancel()
        with suppress(OSError):
            self._path.unlink()
