"""The slots of a worker. Each holds a job, which runs in a task of its own.

Whichever way the task ends, the job gets one settlement, unless the worker has lost its lease.
"""

import asyncio
import math
import time
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from uuid import UUID

from .._attempt.attempt_end import End
from .._attempt.leases import Held, Leases
from .._broker.settlement import GIVEN_BACK
from .._common.log import logger
from .._once.shortage import Shortage
from .._once.watchdog import LONG_WAIT_TIME
from ..context import Context
from ..places import StuckError
from .attempt import Attempts
from .key_pauses import MAX_POP_DELAY, KeyPauses, keys_of
from .prefetch import MAX_WAIT, Prefetch, in_turns
from .settings import WorkerSettings
from .settler import Settler
from .suspects import SUSPECT_LOSSES, count_losses, time_alone
from .unknown_jobs import UnknownJobs

STUCK_TIME = 10.0
"""How long functions may hold all slots after their time limits before the worker ends, in seconds."""

TIME_TO_END = 2.0
"""How long a function may go on after the loss of its lease before it counts as stuck, in seconds."""

MAX_UNSETTLED = 16
"""The worker takes no more jobs while this many times its concurrency are not settled, because they would run again
after a crash. Jobs that wait for a lock may use up this limit, so it is doubled while there are any."""


class Slots:
    """Starts the jobs that a worker has taken, and knows how many more can start."""

    def __init__(
        self,
        worker: WorkerSettings,
        leases: Leases,
        settler: Settler,
        unknown: UnknownJobs,
        *,
        ordered: Collection[str],
        has_own_leases: bool,
        is_ending: Callable[[], bool],
    ) -> None:
        self.worker, self.leases, self.settler, self.changed = worker, leases, settler, leases.changed
        self._is_ending = is_ending
        self.own_stop: asyncio.Future[StuckError | None] = asyncio.get_running_loop().create_future()
        """Is done when the worker stops by itself."""
        self.running: set[Held] = set()
        """The jobs that take a slot. A function in a thread does until it returns, even without a lease."""
        self.prefetch = Prefetch[Held]()
        self._prefetch_timer: asyncio.TimerHandle | None = None
        self.key_pauses = KeyPauses(leases.has)
        self._taken_at = 0.0
        self.is_stopping = False
        self.pause_queue: Callable[[str, float], None] = lambda queue, seconds: None
        self._shortage = Shortage(worker.concurrency)
        self._reported_at = -math.inf
        self.suspect: UUID | None = None
        self._suspicion_timer: asyncio.TimerHandle | None = None
        self.ordered = ordered
        """The queues in which the worker is in ordered mode."""
        self.has_own_leases = has_own_leases
        """Whether each message gets a lease of its own in all queues. This is needed once a function has
        completed its job, because the transaction of such a function makes the other messages of its lease wait."""
        self.attempts: Attempts = (worker._make_attempts or Attempts)(worker, unknown, self)

    def is_ending(self) -> bool:
        """Return whether the program cancels all tasks."""
        return self._is_ending()

    def free_slots(self) -> int:
        """Return how many jobs can start now."""
        held = self.leases.held
        usual = MAX_UNSETTLED * self.worker.concurrency + self.prefetch.extra_unsettled
        if self.prefetch.waiting or self.suspect in held or len(held) >= usual * (2 if self.settler.postponed else 1):
            return 0
        if self.key_pauses.recent and self.key_pauses.delays_pops(time.monotonic()):
            return 0
        return self.attempts.usable_slots() - len(self.running)

    def start_all(self, taken: list[Held]) -> None:
        """Start the jobs of a pop. Those without a free slot wait for one."""
        if self.key_pauses.recent:
            for held in filter(self._has_paused_key, taken):
                self.give_back(held)
            taken = [held for held in taken if held.settlement is None]
        free, self._taken_at = max(0, self.attempts.usable_slots() - len(self.running)), time.monotonic()
        if waiting := taken[free:]:
            waiting = in_turns(taken, [held.message.partition or held.context.key or "" for held in taken], free)
        self.prefetch.keep(waiting, self._taken_at)
        if self._prefetch_timer:
            self._prefetch_timer.cancel()
        if self.prefetch.waiting:
            self._prefetch_timer = asyncio.get_running_loop().call_later(MAX_WAIT, self.give_back_prefetched)
            if not self.key_pauses.recent:
                self.settler.has_gathered.clear()
        for held in taken[:free]:
            self._start(held)

    def start_prefetched(self) -> None:
        """Fill the free slots with jobs that wait."""
        while self.prefetch.waiting and len(self.running) < self.attempts.usable_slots():
            if (held := self.prefetch.next(now := time.monotonic())) is None:
                self.give_back_prefetched()
            elif self.leases.has(held):
                held.context.age += now - self._taken_at
                self._start(held)
        if not self.prefetch.waiting:
            self.settler.has_gathered.set()

    def give_back_prefetched(self) -> None:
        """Let other workers have the jobs that have not started. That uses none of their deliveries."""
        for held in self.prefetch.take_rest():
            self.give_back(held)
        self.settler.has_gathered.set()
        self.changed.set()

    def _pause_keys(self, held: Held) -> None:
        """Start no other job of a deferred job's keys, and let the settler send the pause immediately."""
        if not (keys := keys_of(held.context)):
            return
        self.key_pauses.note(held, held.message.queue, keys, time.monotonic())
        for waiting in self.prefetch.take(self._has_paused_key):
            self.give_back(waiting)
        self.settler.has_gathered.set()
        # A timer can be a little early.
        asyncio.get_running_loop().call_later(MAX_POP_DELAY + 0.01, self.changed.set)

    def _has_paused_key(self, held: Held) -> bool:
        return self.key_pauses.covers(held.message.queue, keys_of(held.context))

    def _start(self, held: Held) -> None:
        message = held.message
        if (losses := count_losses(message.deliveries, message.failures)) >= SUSPECT_LOSSES:
            self.begin_suspicion(held, losses)
        self.running.add(held)
        held.started_at = time.monotonic()
        held.is_impatient = self._shortage.lasts(held.started_at)
        held.task = asyncio.create_task(self.run_job(held))
        held.task.add_done_callback(partial(self.end_task, held))

    async def run_job(self, held: Held) -> None:
        """Run one attempt of a job, and settle it."""
        try:
            end = await self.attempts.run(held)
        finally:
            self.has_own_leases |= held.context.is_completed
        self.settle(held, end)

    def settle(self, held: Held, end: End) -> None:
        """Let go of an attempt's key, and of its slot unless that stays held until the function ends."""
        self._acknowledge(held, end)
        if end.hooks == "done":
            self.prefetch.note_done(held.message.queue, held.started_at)
        elif end.ack and end.ack.status == "pause_key":
            self._pause_keys(held)
        if not end.holds_slot:
            self.running.discard(held)

    def _acknowledge(self, held: Held, end: End) -> None:
        if end.ack is None:
            self.leases.remove(held)
        elif end.ack is not GIVEN_BACK:
            self.settler.add(held, end.ack)
        elif self.leases.has(held):
            pause = held.pause_without_connection
            self.settler.add(held, replace(GIVEN_BACK, after=pause) if pause else GIVEN_BACK)

    def leave_to_others(self, held: Held) -> None:
        """Interrupt a job that this worker cannot run at present."""
        now = time.monotonic()
        waited = min(now - held.started_at, LONG_WAIT_TIME)
        held.pause_without_connection, queue_pause = self._shortage.pause_after(waited, now)
        if queue_pause:
            self.pause_queue(held.message.queue, queue_pause)
        held.interrupt()

    def end_task(self, held: Held, task: asyncio.Task[None]) -> None:
        """Make sure that a job has a settlement, and free its slot."""
        held.task = None
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            # This counts as a delivery, so the job cannot come back for ever.
            self.leases.remove(held)
            logger.error("job %s is delivered again, because the worker failed", held.context.job_id, exc_info=error)
        elif held.settlement is None:
            self.give_back(held)
        if held.has_thread:
            held.on_thread_end = partial(self.free_slot, held)
            if held.is_cancelled:
                self.note_overdue(held)
            self.changed.set()
        else:
            self.free_slot(held)

    def free_slot(self, held: Held) -> None:
        """Let another job start, because one has ended."""
        self.running.discard(held)
        self.start_prefetched()
        if not self.prefetch.waiting:
            self.changed.set()

    def give_back(self, held: Held) -> None:
        """Let another worker have a job that has not ended."""
        self._acknowledge(held, self.attempts.decide(held, GIVEN_BACK, goes_on=held.has_thread))

    def begin_suspicion(self, held: Held, losses: int) -> None:
        """Start no other jobs for a while, unless this one is settled sooner."""
        seconds = time_alone(losses, self._time_limit(held.context))
        logger.warning(
            "job %s was lost with its worker %d times, so this worker starts no other job until it ends, "
            "for at most %.0f s",
            held.context.job_id,
            losses,
            seconds,
        )
        if self._suspicion_timer:
            self._suspicion_timer.cancel()
        self.suspect = held.message.message_id
        self._suspicion_timer = asyncio.get_running_loop().call_later(seconds, self.end_suspicion)

    def _time_limit(self, context: Context) -> float | None:
        try:
            job = None if context.job_type is None else self.worker.find_job(context.job_type)
            return None if job is None else self.worker.time_limit(job.for_payload(context.payload))
        except BaseException:
            # The user's lookup can raise anything. The attempt repeats it, and then fails with that exception.
            return None

    def end_suspicion(self) -> None:
        """Let other jobs start, because a suspicious job has run for long enough."""
        self.suspect = None
        self.changed.set()

    def has_no_tasks(self) -> bool:
        """Return whether all jobs have ended, except functions in threads that were interrupted."""
        return all(held.task is None for held in self.running)

    def stuck_slots(self) -> int:
        """Return how many slots are held by functions that should have ended."""
        return len(self.stuck(lost_before=time.monotonic()))

    def stuck(self, *, lost_before: float) -> list[Held]:
        """Return the jobs whose functions should have ended."""
        return [held for held in self.running if held.is_stuck or held.lost_at + TIME_TO_END <= lost_before]

    def note_answered_report(self) -> None:
        """Let lost leases count for the probe, which must not restart all workers while an outage lasts."""
        was_stuck = self.is_stuck()
        self._reported_at = time.monotonic()
        if self.is_stuck() and not was_stuck:
            logger.error("the worker cannot start jobs, because functions without a lease hold all its slots")

    def is_stuck(self) -> bool:
        """Return whether no slot can be expected to become free."""
        return len(self.stuck(lost_before=self._reported_at)) >= self.worker.concurrency

    def note_overdue(self, held: Held) -> None:
        """Look at a function again that goes on although it should have ended."""
        asyncio.get_running_loop().call_later(STUCK_TIME, self.check_stuck, held)

    def check_stuck(self, held: Held) -> None:
        """Say so if this function and others keep the worker stuck. After a time limit, also stop."""
        if held not in self.running or not self.is_stuck() or self.own_stop.done():
            return
        problem = "the worker cannot start jobs, because all its slots are held by functions that should have ended"
        logger.error(problem)
        if any(one.context.has_timed_out for one in self.running):
            self.own_stop.set_result(StuckError(problem))
