"""Functions that the library calls for all jobs of the process. Each of the three works as a decorator."""

import asyncio
import inspect
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias, TypeVar
from uuid import UUID

from ._common.log import logger
from .context import Context

__all__ = ["Attempt", "NewJob", "Outcome", "after_attempt", "around_attempt", "before_enqueue", "remove"]

Outcome: TypeAlias = Literal["done", "retry", "deferred", "dead", "given_back"]


@dataclass(frozen=True)
class NewJob:
    """A job that is about to be enqueued."""

    name: str
    queue: str
    headers: dict[str, Any]
    """Change them to pass something to the job."""
    is_delayed: bool = field(default=False, compare=False)
    """Whether it has `after` or `at`."""
    listeners: list[Callable[[UUID | BaseException], object]] = field(default_factory=list, compare=False, repr=False)
    """Add a function that gets the job's id when its statement has ended, or the exception. It must not raise."""


@dataclass(frozen=True)
class Attempt:
    """An attempt that has ended. The worker settles the job after the hooks."""

    job: Context
    outcome: Outcome
    """`given_back` means that the worker has interrupted the job, or cannot run it yet."""
    duration: float
    """In seconds."""
    waited: float
    """The seconds from the call of `enqueue` to the start of this attempt."""
    error: BaseException | None
    """What the function has raised."""
    reason: str | None
    """Why the job is not done, also if the function was not called."""


Before = TypeVar("Before", bound=Callable[[NewJob], object])
Around = TypeVar("Around", bound=Callable[[Context], AbstractContextManager[object]])
After = TypeVar("After", bound=Callable[[Attempt], object])

before: list[Callable[[NewJob], object]] = []
around: list[Callable[[Context], AbstractContextManager[object]]] = []
after: list[Callable[[Attempt], object]] = []


def before_enqueue(hook: Before) -> Before:
    """Call the function for each job before it is enqueued. Its exception is raised by `enqueue`."""
    if inspect.iscoroutinefunction(hook):
        raise TypeError("a hook before an enqueue cannot be async")
    before.append(hook)
    return hook


def around_attempt(hook: Around) -> Around:
    """Enter the context manager `hook(job)` around each job's function, in its thread or task.

    It can replace the function's exception, but not hide it.
    """
    if inspect.isasyncgenfunction(inspect.unwrap(hook)):
        raise TypeError("a hook around an attempt cannot be async, because it also runs in threads")
    if inspect.isgeneratorfunction(hook):
        raise TypeError("a hook around an attempt must return a context manager; add @contextmanager")
    around.append(hook)
    return hook


def after_attempt(hook: After) -> After:
    """Call the function after each attempt. It runs in the event loop, so it must not block. Exceptions are logged."""
    if inspect.iscoroutinefunction(hook):
        raise TypeError("a hook after an attempt cannot be async; let it start a task")
    after.append(hook)
    return hook


def remove(hook: object) -> None:
    """Stop calling a function."""
    lists: list[list[Any]] = [before, around, after]
    for hooks in lists:
        hooks[:] = [other for other in hooks if other != hook]


class Entered:
    """The context manager of a hook, which hides no exception."""

    def __init__(self, hook: Callable[[Context], AbstractContextManager[object]], job: Context) -> None:
        self._manager = hook(job)

    def __enter__(self) -> None:
        self._manager.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._manager.__exit__(*error)


def tell(attempt: Attempt) -> None:
    """Call the functions of `after_attempt`."""
    for hook in after:
        try:
            hook(attempt)
        except (Exception, asyncio.CancelledError, SystemExit):
            logger.exception("a hook has failed after an attempt of job %s", attempt.job.job_id)
