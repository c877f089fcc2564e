"""The loop of a worker, which consists of three tasks.

1. One takes as many jobs as can start at once. Each job runs in a task of its own.
2. One settles the jobs that have ended. While a statement waits for the disk, more jobs end, and the next statement
   settles all of them.
3. One renews the leases.
"""

import asyncio
import inspect
import logging
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any
from uuid import UUID

import psycopg
from psycopg.types.json import Json

from .call import call
from .context import Context, current, read_job
from .database import RELEASE, RENEW, SETTLE, TAKE, TAKE_ONE_BY_ONE, WAIT, Message, WorkerConnection
from .policy import COMPLETED_BY_FUNCTION, MALFORMED, Settlement, no_handler, settle, undecodable

if TYPE_CHECKING:
    from .worker import Worker

logger = logging.getLogger("queen_jobs")

DATABASE_RETRY_PAUSE = 1.0
"""The pause after a failed statement, in seconds."""

UNKNOWN_JOB_PAUSE = 10.0
"""How long a job of an unknown type waits before the worker looks again whether another worker knows the type."""

MAX_UNSETTLED = 16
"""The worker takes no more jobs while this many times its concurrency are not settled, because they would run again
after a crash."""

SUSPECT_LOSSES = 2
SUSPECT_TIME = 5.0
"""A job that was lost with its worker more than `SUSPECT_LOSSES` times may kill this process, too. The worker then
takes no other jobs for `SUSPECT_TIME` seconds, or until the job is settled. Otherwise the same jobs would be lost with
it again and again, and become dead letters like it."""


@dataclass
class Held:
    """A message that this worker has taken and not settled."""

    message: Message
    context: Context
    task: asyncio.Task[None]

    def drop(self) -> None:
        """Interrupt the function, because another worker may run the job, or because it was cancelled."""
        if not self.task.done():
            logger.warning("job %s is interrupted: its lease has ended, or it was cancelled", self.context.job_id)
            self.context.should_stop = True
            self.task.cancel()


class Loop:
    """A running worker."""

    def __init__(self, worker: "Worker", database: str, *, has_own_leases: bool = False) -> None:
        self.worker = worker
        self.taking, self.settling = WorkerConnection(database), WorkerConnection(database)
        self.held: dict[UUID, Held] = {}
        self.running = 0
        self.ended: asyncio.Queue[tuple[Message, Settlement]] = asyncio.Queue()
        self.changed = asyncio.Event()
        self.is_stopping = False
        self.waiting: asyncio.Task[None] | None = None
        self.suspect: UUID | None = None
        self.has_own_leases = has_own_leases
        """Whether each message gets a lease of its own. This is needed if a partition may be ordered, where completing
        a job also completes the earlier jobs of its lease. It is also needed once a function has completed its job,
        because the transaction of such a function makes the other messages of its lease wait."""

    async def run(self, stop: Awaitable[object]) -> None:
        """Run jobs until `stop` is done."""
        try:
            async with asyncio.TaskGroup() as self.tasks:
                taking = self.tasks.create_task(self.take_jobs())
                others = [self.tasks.create_task(self.settle_jobs()), self.tasks.create_task(self.renew_leases())]
                await stop
                self.is_stopping = True
                self.changed.set()
                if self.waiting:
                    self.waiting.cancel()
                await taking
                await self.end_jobs()
                for task in others:
                    task.cancel()
        finally:
            await self.release_jobs()
            await self.taking.close()
            await self.settling.close()

    async def end_jobs(self) -> None:
        """Wait for the running jobs, interrupt those that do not end in time, and settle the others."""
        jobs = [held.task for held in self.held.values()]
        for held in self.held.values():
            held.context.should_stop = True
        if jobs:
            _, late = await asyncio.wait(jobs, timeout=self.worker.grace)
            for job in late:
                job.cancel()
            await asyncio.wait(jobs)
        with suppress(TimeoutError):
            await asyncio.wait_for(self.ended.join(), self.worker.lease)

    async def release_jobs(self) -> None:
        """Let other workers have the jobs that are not settled."""
        if self.held:
            try:
                await self.settling.fetch(RELEASE, ([held.message.lease_id for held in self.held.values()],))
            except psycopg.Error as error:
                logger.warning("cannot give jobs back, other workers get them when their leases end: %s", error)

    async def take_jobs(self) -> None:
        """Take and start jobs until the worker stops."""
        while not self.is_stopping:
            places = self.free_places()
            if places == 0:
                self.changed.clear()
                await self.changed.wait()
                continue
            messages = await self.take(places)
            for message in messages:
                self.start(message)
            if len(messages) < places and not self.is_stopping:
                self.waiting = self.tasks.create_task(self.wait())
                await asyncio.wait([self.waiting])

    def free_places(self) -> int:
        """Return how many jobs can start now."""
        if self.suspect in self.held or len(self.held) >= MAX_UNSETTLED * self.worker.concurrency:
            return 0
        return self.worker.concurrency - self.running

    async def take(self, places: int) -> list[Message]:
        """Take at most this many messages, from the first queues that have any."""
        messages: list[Message] = []
        sql = TAKE_ONE_BY_ONE if self.has_own_leases else TAKE
        for queue in self.worker.queues:
            free = places - len(messages)
            arguments = {"queue": queue, "group": self.worker.group, "lease": self.worker.lease, "places": free}
            try:
                messages += [Message(*row) for row in await self.taking.fetch(sql, arguments)]
            except psycopg.Error as error:
                logger.warning("cannot read the queue `%s`: %s", queue, error)
            if len(messages) >= places:
                break
        return messages

    async def wait(self) -> None:
        """Wait until one of the queues may have a message."""
        try:
            await self.taking.fetch(WAIT, (self.worker.queues, self.worker.group))
        except psycopg.Error as error:
            logger.warning("cannot wait for messages: %s", error)
            await asyncio.sleep(DATABASE_RETRY_PAUSE)

    def start(self, message: Message) -> None:
        """Run a job in a task of its own."""
        if message.deliveries > message.failures + SUSPECT_LOSSES:
            self.suspect = message.message_id
            asyncio.get_running_loop().call_later(SUSPECT_TIME, self.end_suspicion, message.message_id)
        if earlier := self.held.get(message.message_id):
            earlier.drop()
        context = read_job(message)
        task = self.tasks.create_task(self.run_job(message, context))
        task.add_done_callback(self.free_place)
        self.running += 1
        self.held[message.message_id] = Held(message, context, task)

    def free_place(self, _: object) -> None:
        """Let another job start, because one has ended."""
        self.running -= 1
        self.changed.set()

    def end_suspicion(self, message_id: UUID) -> None:
        """Let other jobs start, because a suspicious job has run for long enough."""
        if self.suspect == message_id:
            self.suspect = None
            self.changed.set()

    async def run_job(self, message: Message, context: Context) -> None:
        """Run one attempt of a job, and hand the result over to `settle_jobs`."""
        settlement = await self.attempt(context)
        level, text = settlement.log_entry()
        name = (context.job_id, context.job_type, context.queue, context.attempt)
        logger.log(level, "job %s (%s in %s), attempt %d: %s", *name, text, exc_info=settlement.exception)
        hook = self.worker.on_dead_letter
        if settlement.dead and hook:
            problem = await call(partial(hook, context, settlement.error or ""), inspect.iscoroutinefunction(hook))
            if problem:
                logger.error("the function for dead letters failed", exc_info=problem)
        self.ended.put_nowait((message, settlement))

    async def attempt(self, context: Context) -> Settlement:
        """Call the function of a job, and return the result."""
        if context.job_type is None:
            return MALFORMED
        job = self.worker.jobs.get(context.job_type)
        if job is None:
            wait = self.worker.unknown_jobs_wait - context.age
            if wait > 0:
                return Settlement("retry", "no handler yet", after=min(wait, UNKNOWN_JOB_PAUSE))
            return no_handler(context.job_type)
        context.max_attempts = job.retry.attempts
        try:
            arguments = job.arguments(context.payload)
        except ValueError as error:
            return undecodable(str(error))
        current.set(context)
        problem = await call(partial(job.function, **arguments), job.is_async, job.timeout)
        if context.is_completed:
            self.has_own_leases = True
            if problem is None:
                return COMPLETED_BY_FUNCTION
        try:
            return settle(problem, context.attempt, job.retry)
        except Exception as error:
            # An exception class of the user can lack a text or, without a call of `JobError.__init__`, the pause.
            return settle(error, context.attempt, job.retry)

    async def settle_jobs(self) -> None:
        """Settle jobs as soon as they have ended."""
        while True:
            ended = [await self.ended.get()]
            while not self.ended.empty():
                ended.append(self.ended.get_nowait())
            refused = await self.settle([settlement.acknowledgment(message) for message, settlement in ended])
            for index, (message, settlement) in enumerate(ended):
                held = self.held.get(message.message_id)
                if held and held.message.lease_id == message.lease_id:
                    del self.held[message.message_id]
                self.ended.task_done()
                is_completed = settlement is COMPLETED_BY_FUNCTION
                if is_completed != (index in refused):
                    cause = "the transaction with its completion was undone" if is_completed else "its lease had ended"
                    logger.warning("message %s is delivered again, because %s", message.message_id, cause)
            self.changed.set()

    async def settle(self, acknowledgments: list[dict[str, Any]]) -> set[int]:
        """Settle messages, and return the indexes of those that the broker has refused. Try again until it answers."""
        while True:
            try:
                rows = await self.settling.fetch(SETTLE, (Json(acknowledgments), self.worker.group))
                return {index for (index,) in rows}
            except psycopg.Error as error:
                logger.warning("cannot settle jobs, trying again: %s", error)
                await asyncio.sleep(DATABASE_RETRY_PAUSE)

    async def renew_leases(self) -> None:
        """Renew the leases, and interrupt the jobs that are no longer in their lease."""
        while True:
            await asyncio.sleep(self.worker.lease / 3)
            asked = {held.message.lease_id for held in self.held.values()}
            if not asked:
                continue
            try:
                rows = await self.settling.fetch(RENEW, (list(asked), self.worker.lease))
            except psycopg.Error as error:
                logger.warning("cannot renew leases: %s", error)
                continue
            leased = {(*lease, offset) for *lease, first, last in rows for offset in range(first, last + 1)}
            for message_id, held in list(self.held.items()):
                message = held.message
                is_leased = (message.lease_id, message.partition_id, message.offset) in leased
                # A job that its function has completed is no longer in the lease, but the function may go on.
                if message.lease_id in asked and not is_leased and not held.context.is_completed:
                    held.drop()
                    del self.held[message_id]
