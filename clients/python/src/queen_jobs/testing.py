"""Tests of code that enqueues jobs, without a worker and without the extension."""

import asyncio
import inspect
import json
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, NoReturn
from uuid import UUID, uuid4

from ._attempt.unrun import refuse_unrun
from ._broker.job_statements import Cancelled, JobState
from ._broker.settlement import Settlement, undecodable
from ._common.input import MAX_PAUSE
from ._drivers.base import Driver
from ._drivers.registry import driver_of
from ._once.handler import test_connections
from ._producer.enqueue import PARTITIONS
from ._testing.flows import CapturedFlows
from ._testing.recorder import recorders
from ._worker.attempt import final_result
from ._worker.key_pauses import NO_KEYS
from .captured_events import CapturedEvent as CapturedEvent
from .captured_events import adeliver as adeliver
from .captured_events import calling_handler
from .connections import AsyncConnection, Connection
from .context import Context, current
from .enqueue import Priority
from .flow_counts import COUNTS_HEADER, FLOW_HEADER, FlowState
from .job import Job
from .policy import Fatal
from .subscriber import Subscriber

MAX_FOLLOWING_JOBS = 10_000
"""How many jobs the jobs of one `run` may enqueue. More are taken for an endless chain."""


@dataclass(frozen=True)
class CapturedJob:
    """A job that was enqueued in a block of `capture`."""

    name: str
    payload: dict[str, Any]
    """The arguments, after their trip through JSON."""
    queue: str
    key: str | None
    after: timedelta | None
    at: datetime | None
    headers: dict[str, Any]
    correlation_id: str | None
    id: UUID
    job: Job[..., Any] = field(repr=False)
    _unique: tuple[str, ...] | None = field(repr=False)
    """What another job must have to be the same."""
    priority: Priority = "normal"
    _unique_when_due: tuple[str, ...] | None = field(default=None, repr=False)
    flow: UUID | None = None
    """The flow of which the job is a member."""
    _unique_when_started: tuple[str, ...] | None = field(default=None, repr=False)
    _failures: int = field(default=0, repr=False)
    _deferrals: int = field(default=0, repr=False)

    @property
    def is_scheduled(self) -> bool:
        """Whether the job has to wait."""
        if self.at is not None:
            return self.at > datetime.now(self.at.tzinfo)
        return self.after is not None and self.after > timedelta(0)


def _refuse_statement(_sql: str, _argument: str) -> NoReturn:
    raise TypeError("the connection of `capture` works only in its block")


class Jobs(list[CapturedJob]):
    """The captured jobs that have not run, oldest first."""

    connection: Any = Driver(_refuse_statement, is_async=False)
    """Stands for a connection in a test that has none."""
    async_connection: Any = Driver(_refuse_statement, is_async=True)
    """Stands for an async connection in a test that has none."""

    def __init__(self, *, convert: bool) -> None:
        self.events: list[CapturedEvent] = []
        """What was published, oldest first."""
        self._convert = convert
        self._started: dict[tuple[str, UUID], JobState] = {}
        self._running: list[CapturedJob] = []
        self._transaction_ids: dict[tuple[str, ...], UUID] = {}
        self._results: dict[tuple[str, UUID], dict[str, Any]] = {}
        """The columns of `queen.job_result`."""
        self._flows = CapturedFlows(self._enqueue_last_job, self.cancel)
        self._replaced_by: dict[UUID, UUID] = {}
        self._last_jobs: dict[tuple[str, UUID], CapturedJob] = {}
        """They enter the list when their flows finish."""
        self._paused_keys: set[tuple[str, str | None]] = set()

    def run(self, *, scheduled: bool = False) -> int:
        """Run the jobs in this thread, and those that they enqueue, by priority. Return how many have run.

        A job's exception is raised. If a worker would run that job again, it returns to the list with its pause as
        `after`. Jobs for later stay in the list, and so do those of a key that a deferral has paused. With `scheduled`,
        the pauses end, and all jobs run that are in the list now.
        """
        count = 0
        for captured in self._take(scheduled=scheduled):
            with self._start(captured) as returned:
                if inspect.isawaitable(returned[0]):
                    returned[0] = _run_in_new_loop(returned[0])
            count += 1
        return count

    async def arun(self, *, scheduled: bool = False) -> int:
        """Do the same as `run` in an async test, so that async jobs use its event loop."""
        count = 0
        for captured in self._take(scheduled=scheduled):
            with self._start(captured) as returned:
                if inspect.isawaitable(returned[0]):
                    returned[0] = await returned[0]
            count += 1
        return count

    def _take(self, *, scheduled: bool) -> Iterator[CapturedJob]:
        early = {captured.id for captured in self} if scheduled else set()
        if scheduled:
            self._paused_keys.clear()
        for _ in range(len(self) + len(self._last_jobs) + MAX_FOLLOWING_JOBS + 1):
            due = (
                n
                for priority in PARTITIONS
                for n, job in enumerate(self)
                if job.priority == priority and (job.id in early or not job.is_scheduled)
                if (job.queue, job.key) not in self._paused_keys
            )
            index = next(due, None)
            if index is None:
                return
            yield self.pop(index)
        raise RuntimeError(f"the jobs have enqueued more than {MAX_FOLLOWING_JOBS} others, and may never end")

    @contextmanager
    def _start(self, captured: CapturedJob) -> Iterator[list[object]]:
        """Call the function, and yield a list with its value. The block replaces an awaitable there by its result."""
        job, payload = captured.job, deepcopy(captured.payload)
        context = Context(
            job_type=captured.name,
            payload=payload,
            job_id=captured.id,
            queue=captured.queue,
            attempt=1 + captured._failures,
            max_attempts=job.retry.attempts,
            deferrals=captured._deferrals,
            correlation_id=captured.correlation_id,
            headers=deepcopy(captured.headers),
            keeps_result=job.keep_result,
            result_type=job.result_type,
            is_under_once=job.once is not None,
        )
        token = current.set(context)
        key = (captured.queue, captured.id)
        self._started[key] = "running"
        row = self._results.setdefault(key, {})
        row.update(state="running", attempts=context.attempt, started_at=_now())
        self._running.append(captured)
        refusal: Settlement | None = None
        try:
            try:
                arguments = job.arguments(payload, convert=self._convert)
            except ValueError as error:
                # No worker with other code will come.
                refusal = undecodable(str(error))
                raise
            returned = [job.function(**arguments)]
            yield returned
            refuse_unrun(returned[0])
            if result := final_result(context, returned if job.keep_result else []):
                is_committed = context.is_completed or context.is_under_once
                if result.problem and not is_committed and self._flows.needs_result(captured.id):
                    raise Fatal(result.problem)
                row.update(result_text=result.text, result_error=result.problem)
            row.update(error=None, traceback=None)
            self._started[key] = "done"
            self._end(captured, "completed")
        except BaseException as error:
            self._settle(captured, refusal or job.settle_failure(context, error))
            raise
        finally:
            row["progress"] = json.loads(context.progress_json or "null")
            self._running.remove(captured)
            current.reset(token)

    def _settle(self, captured: CapturedJob, settlement: Settlement) -> None:
        """Bury a job whose attempt has raised an exception, or put it back."""
        key = (captured.queue, captured.id)
        row, has_failed = self._results[key], settlement.status == "failed"
        if has_failed:
            error = settlement.stored_error if captured.job.shows_payload else settlement.error
            row.update(error=error, traceback=settlement.traceback)
        if settlement.dead:
            self._started[key] = "dead"
            self._end(captured, "dead")
            return
        if settlement.status == "pause_key" and (settlement.after or 0) > 0 and captured.key not in (None, *NO_KEYS):
            self._paused_keys.add((captured.queue, captured.key))
        del self._started[key], row["state"]
        row["attempts"] = failures = captured._failures + has_failed
        # For `unique_until="started"`, a job that was only deferred has not started.
        unique = captured._unique_when_started if failures else captured._unique_when_due
        again = replace(
            captured,
            after=timedelta(seconds=min(max(0.0, settlement.after or 0.0), MAX_PAUSE)),
            at=None,
            _unique=unique,
            _unique_when_due=unique,
            _failures=failures,
            _deferrals=captured._deferrals + (not has_failed),
        )
        self.append(again)

    def _end(self, captured: CapturedJob, outcome: str) -> None:
        row = self._results.setdefault((captured.queue, captured.id), {})
        row.update(state="ended", outcome=outcome, ended_at=_now())
        self._flows.end_member(captured.id, outcome)

    def push(self, job: Job[..., Any], argument: str) -> list[UUID]:
        """Keep jobs as the database would. `enqueue` calls this."""
        return [self._add(job, item) for item in json.loads(argument, object_pairs_hook=_ordered_like_jsonb)]

    def publish(self, argument: str) -> UUID:
        """Keep an event as the database would. `queen_jobs.publish` calls this."""
        [call] = json.loads(argument)
        event = CapturedEvent(call["payload"], call["queue"], call.get("partition"), call["headers"] or {})
        key = (event.queue, event.key or "Default", call.get("transactionId", str(event.id)))
        if self._transaction_ids.setdefault(key, event.id) == event.id:
            self.events.append(event)
        return self._transaction_ids[key]

    def _add(self, job: Job[..., Any], call: dict[str, Any]) -> UUID:
        flow_id = _flow_of(call)
        if flow_id:
            self._flows.check_unfinished(flow_id)
        timer = (call["queue"], call.get("timerKey"))
        replaced = [other for other in self if other._unique == timer] if call.get("timerKey") else []
        job_id = self._store(job, call)
        if flow_id:
            self._flows.add_member(flow_id, call["queue"], job_id)
            # A duplicate shares the outcome of its original.
            if outcome := self._results[call["queue"], job_id].get("outcome"):
                self._flows.end_member(job_id, outcome)
        for other in replaced:
            self._flows.hand_over(other.id, job_id)
            self._replaced_by[other.id] = job_id
        return job_id

    def _store(self, job: Job[..., Any], call: dict[str, Any]) -> UUID:
        job_id = uuid4()
        unique: tuple[str, ...] | None = None
        transaction_id = (call["queue"], call.get("partition") or "Default", call.get("transactionId", ""))
        if call.get("timerKey"):
            unique = (call["queue"], call["timerKey"])
            self[:] = [other for other in self if other._unique != unique]
        elif call.get("uniqueUntil"):
            unique = transaction_id
            for other in self:
                if unique in (other._unique, None if other.is_scheduled else other._unique_when_due):
                    return other.id
            for other in self._running:
                if unique == other._unique_when_started:
                    return other.id
        elif call.get("transactionId") and self._transaction_ids.setdefault(transaction_id, job_id) != job_id:
            return self._transaction_ids[transaction_id]
        self.append(self._describe(job, call, job_id, unique, transaction_id if call.get("uniqueUntil") else None))
        return job_id

    def _describe(
        self,
        job: Job[..., Any],
        call: dict[str, Any],
        job_id: UUID,
        unique: tuple[str, ...] | None = None,
        unique_when_due: tuple[str, ...] | None = None,
    ) -> CapturedJob:
        body, flow_id = call["payload"], _flow_of(call)
        shown = json.dumps(body) if job.shows_payload else None
        self._results[call["queue"], job_id] = {"attempts": 0, "enqueued_at": _now(), "payload_text": shown}
        priority = job.options.get("priority") or job.priority
        return CapturedJob(
            name=job.name,
            payload=body["payload"],
            queue=call["queue"],
            key=call.get("partition") if priority == "normal" else None,
            priority=priority,
            after=timedelta(seconds=call["delaySeconds"]) if "delaySeconds" in call else None,
            at=datetime.fromisoformat(call["deliverAt"]) if "deliverAt" in call else None,
            headers=call.get("headers", {}) | ({FLOW_HEADER: str(flow_id)} if flow_id else {}),
            correlation_id=body.get("correlation_id"),
            id=job_id,
            job=job,
            _unique=unique,
            _unique_when_due=unique_when_due,
            _unique_when_started=unique_when_due if call.get("uniqueUntil") == "settled" else None,
            flow=flow_id,
        )

    def cancel(self, queue: str, job_id: UUID) -> Cancelled:
        """Remove a job from the list. `queen_jobs.cancel` calls this."""
        job_id = self._resolve(job_id)
        for index, captured in enumerate(self):
            if (captured.queue, captured.id) == (queue, job_id):
                del self[index]
                self._end(captured, "cancelled")
                return "cancelled"
        if last := self._last_jobs.pop((queue, job_id), None):
            self._flows.cancel(job_id)
            self._end(last, "cancelled")
            return "cancelled"
        if self._started.get((queue, job_id)) == "dead":
            return "cancelled"
        return "done" if (queue, job_id) in self._started else "unknown"

    def state(self, queue: str, job_id: UUID) -> JobState:
        """Return the state of a job. `queen_jobs.job_state` calls this."""
        job_id = self._resolve(job_id)
        for captured in self:
            if (captured.queue, captured.id) == (queue, job_id):
                # The broker calls a job `scheduled` only before its first run.
                has_run = captured._failures or captured._deferrals
                return "scheduled" if captured.is_scheduled and not has_run else "waiting"
        return "scheduled" if (queue, job_id) in self._last_jobs else self._started.get((queue, job_id), "unknown")

    def result(self, queue: str, job_id: UUID) -> dict[str, Any]:
        """Return what is known about a job. `Job.result` calls this."""
        job_id = self._resolve(job_id)
        return {"state": self.state(queue, job_id), **self._results.get((queue, job_id), {})}

    def _resolve(self, job_id: UUID) -> UUID:
        while job_id in self._replaced_by:
            job_id = self._replaced_by[job_id]
        return job_id

    def open_flow(self, job: Job[..., Any], argument: str, name: str) -> UUID:
        """Keep a job until its flow finishes. `Job.open_flow` calls this."""
        [call] = json.loads(argument, object_pairs_hook=_ordered_like_jsonb)
        last = self._describe(job, call, uuid4())
        self._flows.open(last.id, name, last.queue, last.flow)
        self._last_jobs[last.queue, last.id] = last
        if job.keeps_members or job.stops_on_failure:
            self._flows.keeping.add(last.id)
        if job.stops_on_failure is not False:
            self._flows.stopping.add(last.id)
        return last.id

    def seal_flow(self, flow_id: UUID) -> bool:
        """Let a flow finish. `queen_jobs.seal_flow` calls this."""
        return self._flows.seal(flow_id)

    def flow_state(self, flow_id: UUID) -> FlowState | None:
        """Return how far a flow is. `queen_jobs.flow_state` calls this."""
        return self._flows.states.get(flow_id)

    def flow_members(self, flow_id: UUID) -> list[dict[str, Any]]:
        """Return what is known about each member. `queen_jobs.flow_members` calls this."""
        members = self._flows.members(flow_id)
        if flow_id not in self._flows.keeping:
            raise ValueError(f"flow {flow_id} does not keep its members; open it with the option keep_members")
        return [self.result(queue, job_id) | {"message_id": str(job_id)} for queue, job_id in members]

    def cancel_flow(self, flow_id: UUID) -> int:
        """Remove a flow's jobs, and return their number. `queen_jobs.cancel_flow` calls this."""
        members, flows = self._flows.members(flow_id), self._flows.states
        count = int(self.cancel(flows[flow_id].queue, flow_id) == "cancelled")
        self._flows.seal(flow_id)
        # A replacement is cancelled only if it is a member itself.
        for queue, job_id in (member for member in members if member[1] not in self._replaced_by):
            count += self.cancel_flow(job_id) if job_id in flows else self.cancel(queue, job_id) == "cancelled"
        return count

    def _enqueue_last_job(self, flow: FlowState) -> None:
        last = self._last_jobs.pop((flow.queue, flow.id))
        last.headers[COUNTS_HEADER] = asdict(flow.counts)
        self.append(last)


def _flow_of(call: dict[str, Any]) -> UUID | None:
    return UUID(call["flowId"]) if "flowId" in call else None


def _now() -> str:
    return datetime.now(UTC).isoformat()


def _ordered_like_jsonb(members: list[tuple[str, Any]]) -> dict[str, Any]:
    return dict(sorted(members, key=lambda member: (len(member[0].encode()), member[0].encode())))


def _run_in_new_loop(awaitable: Awaitable[object], instead: str = "jobs.arun()") -> object:
    async def wait() -> object:
        return await awaitable

    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        if inspect.iscoroutine(awaitable):
            awaitable.close()
        raise RuntimeError(f"in an async test, write `await {instead}`")
    return asyncio.run(wait())


def deliver(subscriber: Subscriber, event: object) -> bool:
    """Call the handler for an event or a `CapturedEvent`, and raise what it does. Return false if it is ignored."""
    with calling_handler(subscriber, event) as (is_handled, result):
        refuse_unrun(_run_in_new_loop(result, "adeliver(…)") if inspect.isawaitable(result) else result)
    return is_handled


@contextmanager
def capture(*, convert: bool = True) -> Iterator[Jobs]:
    """Keep the jobs that any thread enqueues in a list, and send no statement. A rollback does not remove them.

    `convert` is that of `Worker`.
    """
    jobs = Jobs(convert=convert)
    recorders.append(jobs)
    try:
        yield jobs
    finally:
        recorders[:] = [recorder for recorder in recorders if recorder is not jobs]


@contextmanager
def use_transaction(connection: Connection | AsyncConnection) -> Iterator[None]:
    """Give handlers under `once` a savepoint in the test's transaction, so that its rollback undoes their work."""
    driver_of(connection, "use_transaction")
    test_connections.append(connection)
    try:
        yield
    finally:
        test_connections.remove(connection)
