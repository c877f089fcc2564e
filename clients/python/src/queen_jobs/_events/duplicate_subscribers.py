"""Refuses a second subscriber in one process that would take events from the first."""

import inspect
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .._common.log import warn_once
from ..worker import Worker

DUPLICATE_TEXT = (
    "two subscribers of the group `%s` handle `%s` in this process, and each event reaches only one of them; give "
    "each subscriber a group of its own (a new group gets the stored events again, unless it starts now)"
)

_running: list[tuple[Worker, str]] = []
_lock = threading.Lock()


@contextmanager
def refusing_duplicates(worker: Worker, database: str) -> Iterator[None]:
    """Count a subscriber as running. Raise `ValueError` if another has different handlers for the same events."""
    with _lock:
        for other, its_database in _running:
            if (other.queues, other.group, its_database) == (worker.queues, worker.group, database):
                _compare_handlers(worker, other)
        _running.append((worker, database))
    try:
        yield
    finally:
        with _lock:
            _running.remove((worker, database))


def _compare_handlers(worker: Worker, other: Worker) -> None:
    for name in [*worker.jobs, *other.jobs]:
        ours, theirs = worker.find_job(name), other.find_job(name)
        if ours and theirs and ours.function != theirs.function:
            if _code_of(ours.function) != _code_of(theirs.function):
                raise ValueError(DUPLICATE_TEXT % (worker.group, name))
            # Two closures or bound methods can be one service that shares its load, or two services.
            warn_once(DUPLICATE_TEXT, worker.group, name)


def _code_of(handler: Callable[..., object]) -> object:
    """Return what two handlers share if a program builds the same subscriber twice."""
    function = inspect.unwrap(handler)
    function = getattr(function, "func", function)
    return getattr(function, "__code__", type(function))
