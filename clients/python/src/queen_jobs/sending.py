"""Tells the hooks that have seen a new job how its statement has ended."""

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar, cast

from .connections import Driver
from .hooks import NewJob

T = TypeVar("T")


def tell_outcome(driver: Driver, send: Callable[[list[NewJob]], T]) -> T:
    """Return the id or the ids that `send` returns, or its awaitable. It lists the jobs that it shows to the hooks."""
    jobs: list[NewJob] = []

    def tell(outcome: Any) -> None:
        for n, job in enumerate(jobs):
            for listener in job.listeners:
                listener(outcome[n] if isinstance(outcome, list) else outcome)

    async def tell_later(sending: Awaitable[object]) -> object:
        try:
            ids = await sending
        except BaseException as error:
            tell(error)
            raise
        tell(ids)
        return ids

    try:
        sent = send(jobs)
    except BaseException as error:
        tell(error)
        raise
    if not driver.is_async:
        tell(sent)
    elif any(job.listeners for job in jobs):
        return cast("T", driver.named(tell_later(cast("Awaitable[object]", sent))))
    return sent
