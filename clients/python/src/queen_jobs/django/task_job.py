"""Runs a task of Django as a job, whose name is the task's path, and whose payload has `args` and `kwargs`."""

import inspect
import os
import socket
from collections.abc import Mapping, Sequence
from datetime import timedelta
from traceback import format_exception
from typing import Any
from uuid import UUID

from asgiref.sync import async_to_sync, sync_to_async
from django.utils import timezone

from ..context import current_job
from ..convert import Parameters
from ..job import Job
from ..policy import Deferred, Retry
from . import api
from .database import is_in_event_loop


def task_result(task: Any, job_id: UUID, payload: Mapping[str, Any], **known: Any) -> Any:
    """Return Django's description of a job."""
    unknown: dict[str, Any] = {"started_at": None, "last_attempted_at": None, "finished_at": None, "worker_ids": []}
    call = {"args": payload["args"], "kwargs": payload["kwargs"]}
    return api.base.TaskResult(task=task, id=str(job_id), backend=task.backend, errors=[], **call, **unknown | known)


class TaskJob(Job[..., Any]):
    """Calls a task, and sends Django's signals for each attempt."""

    def __init__(self, task: Any, retry: Retry, *, convert: bool) -> None:
        run = self._start_async if inspect.iscoroutinefunction(task.func) else self._run
        super().__init__(run, task.queue_name, task.module_path, retry, None, convert)
        self.is_async = inspect.iscoroutinefunction(task.func)
        priority = task.priority
        self.priority = "urgent" if priority > 0 else "low" if priority < 0 else "normal"
        self._task, self._task_parameters = task, Parameters(task.func)

    def bind(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Match arguments with the task's parameters, with `None` for its context. Raise `TypeError` if they differ."""
        return self._task_parameters.signature.bind(*[None] * self._task.takes_context, *args, **kwargs)

    def arguments(self, payload: Any, *, convert: bool = False) -> dict[str, Any]:
        """Return the task's `args` and `kwargs`. Raise `ValueError` if they do not fit."""
        match payload:
            case {"args": list(args), "kwargs": dict(kwargs)}:
                pass
            case _:
                raise ValueError("the payload of a task needs the array `args` and the object `kwargs`")
        try:
            bound = self.bind(args, kwargs)
        except TypeError:
            names = ", ".join(self._task_parameters.signature.parameters)
            raise ValueError(f"the arguments do not fit the task's parameters ({names})") from None
        contexts = int(self._task.takes_context)
        if self.convert:
            for name in list(bound.arguments)[contexts:]:
                bound.arguments[name] = self._task_parameters.convert(name, bound.arguments[name])
        return {"args": bound.args[contexts:], "kwargs": bound.kwargs}

    def _run(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> object:
        result = self._start()
        try:
            value = self._task.call(*self._context(result), *args, **kwargs)
        except BaseException as error:
            self._finish(result, error)
            raise
        self._finish(result, None, value)
        return value

    def _start_async(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> object:
        if is_in_event_loop():
            return self._run_async(args, kwargs)
        # In a test. So the task's queries run in the test's thread, and see its transaction.
        return async_to_sync(self._run_async)(args, kwargs)

    async def _run_async(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> object:
        # In a thread, because receivers of the signals may use the ORM.
        result = await sync_to_async(self._start)()
        try:
            value = await self._task.acall(*self._context(result), *args, **kwargs)
        except Exception as error:
            await sync_to_async(self._finish)(result, error)
            raise
        await sync_to_async(self._finish)(result, None, value)
        return value

    def _context(self, result: Any) -> list[Any]:
        return [api.base.TaskContext(task_result=result)] if self._task.takes_context else []

    def _start(self) -> Any:
        context, now = current_job(), timezone.now()
        result = task_result(
            self._task,
            context.job_id,
            context.payload,
            status=api.base.TaskResultStatus.RUNNING,
            enqueued_at=now - timedelta(seconds=context.age),
            started_at=now,
            last_attempted_at=now,
            # Django counts the attempts by this list. The workers of the earlier ones are not known.
            worker_ids=[""] * (context.attempt - 1) + [f"{socket.gethostname()} {os.getpid()}"],
        )
        api.signals.task_started.send(type(self._task.get_backend()), task_result=result)
        return result

    def _finish(self, result: Any, error: BaseException | None, value: object = None) -> None:
        if isinstance(error, Deferred):
            return
        status = api.base.TaskResultStatus.SUCCESSFUL if error is None else api.base.TaskResultStatus.FAILED
        for name, member in {"status": status, "finished_at": timezone.now(), "_return_value": value}.items():
            object.__setattr__(result, name, member)
        if error is not None:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            traceback = "".join(format_exception(error))
            result.errors.append(api.base.TaskError(exception_class_path=path, traceback=traceback))
        # A receiver's exception must not make a finished task run again. Django logs it.
        api.signals.task_finished.send_robust(type(self._task.get_backend()), task_result=result)
