"""Reads the option `CRON` of a backend."""

from collections.abc import Mapping
from typing import Any

from django.utils.module_loading import import_string

from .._worker.schedules_and_rates import Schedule
from . import api
from .backend import Backend

_KEYS = ("args", "cron", "kwargs", "skip_if_unfinished", "task")


def schedules(backend: Backend) -> list[Schedule]:
    """Return the schedules. Raise `ValueError` for a mistake. This imports the tasks, which need the backend."""
    found = []
    for name, entry in backend.cron.items():
        try:
            found += _read(backend, name, entry if isinstance(entry, Mapping) else {"cron": entry})
        except (ImportError, TypeError, ValueError) as error:
            raise ValueError(f'TASKS["{backend.alias}"]["OPTIONS"]["CRON"]["{name}"]: {error}') from None
    return found


def _read(backend: Backend, name: str, entry: Mapping[str, Any]) -> list[Schedule]:
    if unknown := entry.keys() - _KEYS:
        raise ValueError(f"unknown key {min(unknown)}; there are {', '.join(_KEYS)}")
    path, args, kwargs = entry.get("task", name), entry.get("args", ()), entry.get("kwargs", {})
    if not isinstance(path, str) or not isinstance(args, list | tuple) or not isinstance(kwargs, Mapping):
        raise TypeError("task must be a path as text, args a list, and kwargs a dict")
    task = import_string(path)
    if not isinstance(task, api.base.Task) or task.backend != backend.alias:
        raise ValueError(f"{path} is not a task of this backend")
    job = backend.job(task)
    job.bind(args, kwargs)
    job.skip_if_unfinished = entry.get("skip_if_unfinished", False)
    if not isinstance(job.skip_if_unfinished, bool):
        raise TypeError("skip_if_unfinished must be True or False")
    job.add_cron(name, entry.get("cron", ""), args=args, kwargs=kwargs)
    return job.schedules
