"""The rate limits of queues."""

from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import TypeAlias

from .policy import seconds

Rate: TypeAlias = tuple[int, float | timedelta]
"""At most so many jobs start in any period of this length."""


def read_rate(rate: Rate) -> tuple[int, int]:
    """Return the jobs and the seconds. Raise `ValueError` for anything else. The database knows the upper limits."""
    match rate:
        case (int(jobs), int() | float() | timedelta() as period) if (
            jobs >= 0 and not isinstance(jobs, bool) and seconds(period) >= 1 and seconds(period) % 1 == 0
        ):
            return jobs, int(seconds(period))
    raise ValueError(f"a rate is a number of jobs and a period of whole seconds, such as (14, 1), but got {rate!r}")


def combine(of_jobs: Iterable[Mapping[str, tuple[int, int]]], chosen: Mapping[str, Rate]) -> dict[str, tuple[int, int]]:
    """Return the rates by queue: the chosen ones, and otherwise those of the jobs, which must agree."""
    rates: dict[str, tuple[int, int]] = {}
    for queue, rate in (item for one in of_jobs for item in one.items()):
        if rates.setdefault(queue, rate) != rate and queue not in chosen:
            raise ValueError(f"the queue `{queue}` can have one rate, but its jobs have {rates[queue]} and {rate}")
    return rates | {queue: read_rate(rate) for queue, rate in chosen.items()}
