"""The loop of a worker. It takes as many jobs as can start at once, and runs each in a task of its own.

Whichever way the task ends, the job gets one settlement, unless the worker has lost its lease. The modules `settler`,
`leases`, `cron` and `presence` have the other tasks of the worker.
"""

import asyncio
import inspect
import json
import logging
import signal
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any
from uuid import UUID

import psycopg

from .call import unwrap
from .context import Context, current, read_job
from .cron import Schedule
from .database import RETRY_PAUSE, TAKE, TAKE_ONE_BY_ONE, WAIT, Message
from .leases import Held, Leases
from .policy import (
    COMPLETED_BY_FUNCTION,
    DONE,
    GIVEN_BACK,
    MALFORMED,
    Retry,
    Settlement,
    is_expected,
    no_handler,
    settle,
    undecodable,
)
from .presence import Reporter
from .settler import Settler
from .turns import Turns
from .worker_connection import WorkerConnection, explain, is_lasting

if TYPE_CHECKING:
    from .job import Job
    from .worker import Worker

logger = logging.getLogger("queen_jobs")

WAIT_TIME = 5.0
"""How long one call waits for messages, in seconds. An idle worker notices a dead connection only after that."""

IDLE_POP_INTERVAL = 300.0
"""An idle worker pops after so many seconds although no queue has messages, because only a pop creates a missing queue
or group."""

CLEANUP_TIME = 2.0
"""How long a stopping worker waits for the async functions that it has interrupted, in seconds."""

SETTLE_TIME = 6.0
"""How long a stopping worker tries to settle its jobs after `grace`, in seconds."""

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


class Loop:
    """A running worker."""

    def __init__(self, worker: "Worker", database: str, *, ordered: Collection[str], has_own_leases: bool) -> None:
        self.worker = worker
        self.taking = WorkerConnection(database, worker.lease)
        self.settling = WorkerConnection(database, worker.lease, renews_leases=True)
        self.taking.sibling, self.settling.sibling = self.settling, self.taking
        self.leases = Leases(self.settling, worker.lease)
        self.changed = self.leases.changed
        self.settler = Settler(self.leases, worker.group)
        self.reporter = Reporter(worker, self.leases)
        self.turns = Turns(worker.queues, worker.ranked_queues, worker.concurrency)
        self.paused: dict[str, float] = {}
        """The queues whose last pop has failed, and when to ask them again."""
        self.running: set[Held] = set()
        """The jobs that take a place. A function in a thread does until it returns, even without a lease."""
        self.is_stopping = False
        self.is_waiting = False
        self.suspect: UUID | None = None
        self.ordered = ordered
        """The queues in which the worker is in ordered mode."""
        self.has_own_leases = has_own_leases
        """Whether each message gets a lease of its own in all queues. This is needed if a partition may be ordered,
        where completing a job also completes the earlier jobs of its lease. It is also needed once a function has
        completed its job, because the transaction of such a function makes the other messages of its lease wait."""

    async def run(self, stop: Awaitable[object], schedules: Mapping[Schedule, float]) -> None:
        """Run jobs until `stop` is done. Each schedule has the pause until it must be declared again."""
        try:
            async with asyncio.TaskGroup() as tasks:
                self.taker = tasks.create_task(self.take_jobs())
                self.keepers = [
                    tasks.create_task(keep()) for keep in (self.settler.run, self.leases.renew, self.leases.watch_clock)
                ]
                self.keepers.append(tasks.create_task(self.reporter.run()))
                self.keepers += [tasks.create_task(one.keep(self.settling, pause)) for one, pause in schedules.items()]
                await stop
                await self.end(self.worker.grace)
                await self.reporter.stop()
                await self.close()
        except BaseException:
            # The caller has cancelled the worker, or `stop` has failed.
            self.keepers = [asyncio.create_task(self.settler.run())]
            try:
                await self.end(grace=0)
            finally:
                await self.close()
                await asyncio.wait(self.keepers)
            raise

    async def end(self, grace: float) -> None:
        """Wait for the running jobs, give back those that do not end in time, and settle all."""
        grace_ends_at = time.monotonic() + grace
        self.is_stopping = True
        for held in self.running:
            held.context.should_stop = True
        await self.stop_taking()
        await self.until(self.has_no_tasks, grace_ends_at - time.monotonic())
        for held in self.running:
            held.interrupt()
        await self.until(self.has_no_tasks, CLEANUP_TIME)
        for held in self.running:
            self.give_back(held)
        limit = max(SETTLE_TIME, min(grace_ends_at - time.monotonic(), self.worker.lease))
        # This leaves time for a second connection.
        self.settling.shorten_deadline(limit / 2)
        await self.until(lambda: self.taker.done() and not self.leases.held, limit)
        if left := len(self.leases.held):
            logger.warning("%d jobs are not settled; other workers get them when their leases end", left)

    def has_no_tasks(self) -> bool:
        """Return whether all jobs have ended, except functions in threads that were interrupted."""
        return all(held.task is None for held in self.running)

    async def close(self) -> None:
        """End the worker's own tasks. The connections go first, because psycopg waits if a statement is cancelled."""
        await self.taking.close()
        await self.settling.close()
        for task in (self.taker, *self.keepers):
            task.cancel()

    async def stop_taking(self) -> None:
        """End `take_jobs`. A running pop may finish, so that the worker can give its messages back."""
        self.taker.add_done_callback(lambda _: self.changed.set())
        if self.is_waiting or not self.taking.is_busy:
            await self.taking.cancel_statement()
            await self.taking.close()
            self.taker.cancel()
        else:
            self.taking.shorten_deadline(SETTLE_TIME / 2)

    async def until(self, condition: Callable[[], object], limit: float) -> None:
        """Wait until the condition is true, at most for so many seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(limit):
                while not condition():
                    self.changed.clear()
                    await self.changed.wait()

    async def take_jobs(self) -> None:
        """Take and start jobs until the worker stops."""
        while not self.is_stopping:
            places = self.free_places()
            if places <= 0:
                self.changed.clear()
                await self.changed.wait()
                continue
            for queue in self.turns.order():
                if self.paused.get(queue, 0) <= time.monotonic():
                    places = min(places - await self.take(queue, places), self.free_places())
                if places <= 0 or self.is_stopping:
                    break
            else:
                await self.wait()

    def free_places(self) -> int:
        """Return how many jobs can start now."""
        held = self.leases.held
        if self.suspect in held or len(held) >= MAX_UNSETTLED * self.worker.concurrency:
            return 0
        return self.worker.concurrency - len(self.running)

    async def take(self, queue: str, places: int) -> int:
        """Start at most this many jobs of a queue, and return their number."""
        sql = TAKE_ONE_BY_ONE if self.has_own_leases or queue in self.ordered else TAKE
        arguments = {"queue": queue, "group": self.worker.group, "lease": self.worker.lease, "places": places}
        try:
            rows = await self.taking.fetch(sql, arguments)
        except psycopg.Error as error:
            logger.warning("cannot read the queue `%s`: %s", queue, explain(error))
            failed = [queue] if is_lasting(error) or self.taking.is_open else self.worker.queues
            self.paused.update(dict.fromkeys(failed, time.monotonic() + RETRY_PAUSE))
            rows = []
        self.turns.record(queue, asked=places, got=len(rows))
        for row in rows:
            self.start(Held(*self.read(row), self.taking.sent_at + self.worker.lease))
        return len(rows)

    async def wait(self) -> None:
        """Wait until one of the queues may have a message, or the pause of one is over."""
        now = time.monotonic()
        self.paused = {queue: until for queue, until in self.paused.items() if until > now}
        queues = [queue for queue in self.worker.queues if queue not in self.paused]
        limit = min(self.paused.values(), default=now + WAIT_TIME) - now
        if not queues:
            await asyncio.sleep(limit)
            return
        self.is_waiting = True
        try:
            arguments = {"queues": queues, "group": self.worker.group, "milliseconds": int(limit * 1000) + 1}
            while not self.is_stopping:
                [(ready,)] = await self.taking.fetch(WAIT, arguments, sleeps=limit)
                if ready or self.paused or time.monotonic() >= now + IDLE_POP_INTERVAL:
                    break
        except psycopg.Error as error:
            # A `statement_timeout` only ends the wait early.
            if not isinstance(error, psycopg.errors.QueryCanceled) and not self.is_stopping:
                logger.warning("cannot wait for messages: %s", explain(error))
                await asyncio.sleep(RETRY_PAUSE)
        finally:
            self.is_waiting = False

    def read(self, row: tuple[Any, ...]) -> tuple[Message, Context]:
        """Read a row of a pop. What Python cannot read, such as a number of 5000 digits, is no job."""
        try:
            message = Message._make((*row[:7], row[7] and json.loads(row[7]), *row[8:]))
            context = read_job(message)
        except Exception:
            message = Message._make((*row[:7], None, *row[8:]))
            context = Context(payload=message.body, job_id=message.message_id, queue=message.queue, message=message)
        context.group = self.worker.group
        return message, context

    def start(self, held: Held) -> None:
        """Run a job in a task of its own."""
        message = held.message
        self.leases.add(held)
        if self.is_stopping:
            self.give_back(held)
            return
        if message.deliveries > message.failures + SUSPECT_LOSSES:
            self.suspect = message.message_id
            asyncio.get_running_loop().call_later(SUSPECT_TIME, self.end_suspicion, message.message_id)
        self.running.add(held)
        held.task = asyncio.create_task(self.run_job(held))
        held.task.add_done_callback(partial(self.end_task, held))

    def end_task(self, held: Held, task: asyncio.Task[None]) -> None:
        """Make sure that a job has a settlement, and free its place."""
        held.task = None
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            # This counts as a delivery, so the job cannot come back for ever.
            self.leases.remove(held)
            logger.error("job %s is delivered again, because the worker failed", held.context.job_id, exc_info=error)
        elif held.settlement is None:
            self.give_back(held)
        if held.has_thread:
            held.on_thread_end = partial(self.free_place, held)
            self.changed.set()
        else:
            self.free_place(held)

    def free_place(self, held: Held) -> None:
        """Let another job start, because one has ended."""
        self.running.discard(held)
        self.changed.set()

    def give_back(self, held: Held) -> None:
        """Let another worker have a job that has not ended."""
        if held.context.is_completed and held.has_thread:
            # The broker would wait for the function's transaction.
            self.leases.remove(held)
        elif self.leases.has(held):
            self.settler.add(held, GIVEN_BACK)

    def end_suspicion(self, message_id: UUID) -> None:
        """Let other jobs start, because a suspicious job has run for long enough."""
        if self.suspect == message_id:
            self.suspect = None
            self.changed.set()

    def is_interruption(self, held: Held, error: BaseException) -> bool:
        """Return whether an exception comes from outside of the function, so that it is no failure of the job.

        Raise it again if it may be the user's Ctrl+C.
        """
        if (
            isinstance(error, KeyboardInterrupt)
            and threading.current_thread() is threading.main_thread()
            and signal.getsignal(signal.SIGINT) is signal.default_int_handler
        ):
            raise error
        # A program that ends may cancel all tasks at once.
        return held.is_interrupted or any(task.cancelling() for task in self.keepers)

    async def run_job(self, held: Held) -> None:
        """Run one attempt of a job, and hand the result over to the settler. Without one, the job is given back."""
        context, retry = held.context, None
        try:
            job = None if context.job_type is None else self.worker.find_job(context.job_type)
            if job is None:
                settlement = self.without_job(context)
            else:
                retry = job.retry
                settlement = await self.attempt(held, job)
            settlement = self.report(context, settlement)
        except BaseException as error:
            if self.is_interruption(held, error):
                return
            retry = retry or Retry(attempts=self.worker.attempts)
            settlement = self.report(context, settle(unwrap(error), context.attempt, retry), unwrap(error))
        finally:
            self.has_own_leases |= context.is_completed
        if settlement.dead and (hook := self.worker.on_dead_letter):
            try:
                function = partial(hook, context, settlement.error or "")
                await held.call(function, is_async=inspect.iscoroutinefunction(hook))
            except BaseException as error:
                if self.is_interruption(held, error):
                    return
                logger.error("the function for dead letters failed", exc_info=unwrap(error))
        self.settler.add(held, settlement)

    def without_job(self, context: Context) -> Settlement:
        """Return the result for a message that has no function."""
        if context.job_type is None:
            return MALFORMED
        wait = self.worker.unknown_jobs_wait - context.age
        if wait > 0:
            return Settlement("retry", "no handler yet", after=min(wait, UNKNOWN_JOB_PAUSE))
        return no_handler(context.job_type)

    async def attempt(self, held: Held, job: "Job[..., Any]") -> Settlement:
        """Call the function of a job, and return the result unless it raises an exception."""
        context, worker = held.context, self.worker
        context.max_attempts = job.retry.attempts
        try:
            arguments = (
                job.arguments(context.payload, convert=True) if worker.convert else job.arguments(context.payload)
            )
        except ValueError as error:
            return undecodable(str(error))
        current.set(context)
        await held.call(
            partial(job.function, **arguments), is_async=job.is_async, limit=job.timeout, around=worker.around
        )
        return COMPLETED_BY_FUNCTION if context.is_completed else DONE

    def report(self, context: Context, settlement: Settlement, error: BaseException | None = None) -> Settlement:
        """Log the result of an attempt, and return it as the broker needs it."""
        level, text = settlement.log_entry()
        if logger.isEnabledFor(level):
            name = (context.job_id, context.job_type, context.queue, context.attempt)
            unexpected = None if error is None or is_expected(error) else error
            logger.log(level, "job %s (%s in %s), attempt %d: %s", *name, text, exc_info=unexpected)
        if settlement.status == "retry" and settlement.after is not None and context.queue in self.ordered:
            # In an ordered partition, a deferral would count towards `maxDeliveries`.
            return replace(settlement, status="release")
        return settlement
