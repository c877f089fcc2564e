"""Finds the task or job for the name in a message."""

import sys
from collections.abc import Iterator, Sequence
from typing import Any

from ..job import Job
from . import api
from .backend import Backend, backends
from .paths import find_task, is_own


class Lookup:
    """Knows these jobs, and finds tasks by their paths."""

    def __init__(self, jobs: Sequence[Job[..., Any]], queues: Sequence[str], backend: Backend) -> None:
        self._jobs = {job.name: job for job in jobs}
        if len(self._jobs) < len(jobs):
            raise ValueError("all jobs of a worker need different names")
        self.queues, self._backend = queues, backend
        for task in _loaded_tasks():
            self._jobs.setdefault(task.module_path, backend.job(task))
        # Backends of one database can share a queue.
        retries = [other.retry for other in backends() if other.database == backend.database]
        retries += [job.retry for job in self._jobs.values()]
        self.attempts = max(retry.attempts for retry in retries)

    @property
    def names(self) -> list[str]:
        """The jobs, the tasks that were loaded at the start, and those that were found since."""
        return list(self._jobs)

    def get(self, name: str, /) -> Job[..., Any] | None:
        """Return the job with this name, or the one for the task with this path."""
        if name not in self._jobs:
            if (task := find_task(name)) is None:
                return None
            self._jobs[name] = self._backend.job(task)
        return self._jobs[name]


def _loaded_tasks() -> Iterator[Any]:
    """Yield the tasks that `get` would find in the project's loaded modules."""
    for name, module in list(sys.modules.items()):
        if not name.startswith("django.") and is_own(name):
            for attribute, member in list(getattr(module, "__dict__", {}).items()):
                # `isinstance` would wake lazy objects.
                if issubclass(type(member), api.base.Task) and member.module_path == f"{name}.{attribute}":
                    yield member
