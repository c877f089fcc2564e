"""Knows who shares the transaction of a running handler: the handlers that it calls, and the tasks that it starts."""

import asyncio
import gc
import threading
import time
from contextlib import AsyncExitStack
from contextvars import Context, ContextVar
from typing import Any

from .._drivers.base import Transaction, enter


class Surrounding:
    """The transaction of a running handler, which the functions that it calls with the same source join."""

    def __init__(self, source: object, transaction: Transaction) -> None:
        self.source, self.caller = source, current_surrounding.get()
        self.transaction: Transaction | None = transaction
        self._lock = asyncio.Lock() if transaction.driver.is_async else threading.RLock()
        self._is_joined = False

    async def take_turn(self, stack: AsyncExitStack) -> None:
        """Wait for the other inner calls, because the rollback to one savepoint would undo their work."""
        self._is_joined = True
        await enter(stack, self._lock)
        if not self.transaction:
            raise RuntimeError("the calling handler of `once` has ended, and so has its transaction")

    async def wait_for_inner_calls(self) -> None:
        """Return when no savepoint of theirs is open."""
        if self._is_joined:
            async with AsyncExitStack() as stack:
                await self.take_turn(stack)
                self.transaction = None

    async def wait_for_tasks(self, seconds: float) -> None:
        """Wait at most so long for the tasks that the handler has started, and for those that they start."""
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0 and (tasks := self._running_tasks()):
            await asyncio.wait(tasks, timeout=left)

    async def has_running_tasks(self) -> bool:
        """Return whether a task that the handler has started goes on."""
        tasks = self._running_tasks()
        if tasks and all(task.cancelling() for task in tasks):
            await asyncio.sleep(0)
        return not all(task.done() for task in tasks)

    def _running_tasks(self) -> list[asyncio.Task[Any]]:
        return [task for task in asyncio.all_tasks() - {asyncio.current_task()} if self._has_started(task)]

    def _has_started(self, task: Any) -> bool:
        # Before Python 3.12, only the garbage collector shows the context.
        parts = [task.get_context()] if hasattr(task, "get_context") else gc.get_referents(task)
        found = next((part.get(current_surrounding) for part in parts if isinstance(part, Context)), None)
        while found and found is not self:
            found = found.caller
        # asyncpg cancels a statement in a task of its own.
        return found is self and getattr(task.get_coro(), "__qualname__", "") != "Connection._cancel"


current_surrounding: ContextVar[Surrounding | None] = ContextVar("queen_jobs.surrounding", default=None)
