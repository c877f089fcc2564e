"""Reads the times and ids that the user passes."""

from datetime import timedelta
from enum import Enum
from typing import Final
from uuid import UUID

MAX_PAUSE = 315_360_000.0
"""The longest pause that the broker accepts: ten years, in seconds."""


class Unset(Enum):
    """Stands for an argument that is left out, where `None` is a choice."""

    UNSET = "unset"


UNSET: Final = Unset.UNSET


def seconds(duration: float | timedelta) -> float:
    """Return a duration in seconds."""
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def read_timeout(timeout: float | timedelta | Unset | None) -> float | None:
    """Return a time limit in seconds. Raise `ValueError` unless it is `None` or a positive time."""
    if timeout is None or timeout is UNSET:
        return None
    if isinstance(timeout, bool) or not isinstance(timeout, int | float | timedelta) or not seconds(timeout) > 0:
        raise ValueError(f"a timeout is a timedelta or a number of seconds above 0, but got {timeout!r}")
    return seconds(timeout)


def read_id(given: object, what: str) -> UUID:
    """Return the id of a job or a flow. The database's error for a wrong one would abort the caller's transaction."""
    try:
        return UUID(str(given).strip())
    except ValueError:
        raise ValueError(f"the id of a {what} must be a UUID, but this {type(given).__name__} is none") from None
