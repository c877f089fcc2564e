"""Stores, cancels and looks up jobs on a connection of the library's user."""

import hashlib
import json
import logging
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Literal, Protocol, TypeAlias, TypedDict, TypeVar, overload
from uuid import UUID

from . import hooks
from .connections import AsyncConnection, Connection, Driver, driver_of
from .cron import Schedule
from .encode import encode, encoder
from .flow_counts import FlowState
from .keys import Key, key_text
from .log import warn_once
from .policy import seconds
from .sending import tell_outcome

logger = logging.getLogger("queen_jobs")

T = TypeVar("T")
Cancelled: TypeAlias = Literal["cancelled", "running", "done", "unknown"]
JobState: TypeAlias = Literal["scheduled", "waiting", "running", "done", "dead", "unknown"]
Priority: TypeAlias = Literal["urgent", "normal", "low"]

PARTITIONS: dict[Priority, str | None] = {"urgent": "__URGENT__", "normal": None, "low": "__LOW__"}
"""The partitions that the broker reserves for priorities, in the order of delivery."""

MAX_TIMER_KEY_BYTES = 512
MAX_TRANSACTION_ID_BYTES = 65_535

PUSH = """
SELECT {result} FROM queen.push_items(CAST(
$1
       AS text){conversion})"""

ONE_ID = """concat('[["', message_id, '"]]')"""
DETAILS = "json_build_array(coalesce(json_agg(message_id), '[]'), current_setting('TimeZone'), min(status))::text"

CANCEL = """
SELECT to_json(queen.cancel(o.queue, o.id, o.consumer_group))::text
  FROM json_to_record(CAST(
$1
       AS text)::json) o (queue text, id uuid, consumer_group text)"""

STATE = """
SELECT to_json(queen.job_state(o.queue, o.id, o.consumer_group))::text
  FROM json_to_record(CAST(
$1
       AS text)::json) o (queue text, id uuid, consumer_group text)"""


class Options(TypedDict, total=False):
    """The options of `Job.with_options`, which explains them."""

    after: timedelta | float | None
    at: datetime | None
    key: Key | None
    priority: Priority | None
    unique: str | None
    unique_per_job: str | None
    unique_until: Literal["settled", "started"] | None
    transaction_id: str | None
    deadline: datetime | None
    queue: str | None
    correlation_id: str | None
    headers: Mapping[str, Any] | None
    flow: UUID | str | None


class Enqueueable(Protocol):
    """The members of a `Job` that decide how it is stored."""

    name: str
    queue: str
    options: Options
    priority: Priority
    convert: bool | None
    shows_payload: bool
    skip_if_unfinished: bool
    flow_name: str | None
    flow_group: str | None
    keeps_members: bool
    stops_on_failure: bool


class Recorder(Protocol):
    """Gets the jobs instead of the database. Each `job` is the whole `Job`, so that a test can run it."""

    def push(self, job: Any, argument: str) -> list[UUID]:
        """Do what `PUSH` does."""

    def publish(self, argument: str) -> UUID:
        """Do what `PUSH` does with an event."""

    def cancel(self, queue: str, job_id: UUID) -> Cancelled:
        """Do what `CANCEL` does."""

    def state(self, queue: str, job_id: UUID) -> JobState:
        """Do what `STATE` does."""

    def result(self, queue: str, job_id: UUID) -> Mapping[str, Any]:
        """Return the columns of `queen.job_result` that are not null."""

    def open_flow(self, job: Any, argument: str, name: str) -> UUID:
        """Open a flow whose last job is the one in an argument for `PUSH`."""

    def seal_flow(self, flow_id: UUID) -> bool:
        """Do what `queen.seal_flow` does."""

    def flow_state(self, flow_id: UUID) -> FlowState | None:
        """Do what `queen.flow_state` does."""

    def flow_members(self, flow_id: UUID) -> list[dict[str, Any]]:
        """Return the rows of `queen.flow_members`."""

    def cancel_flow(self, flow_id: UUID) -> int:
        """Do what `queen.cancel_flow` does, and return the number of cancelled jobs."""


recorders: list[Recorder] = []
"""The open blocks of `testing.capture`. They apply to all threads, because a test client has a thread of its own."""


def read_id(given: object, what: str) -> UUID:
    """Return the id of a job or a flow. The database's error for a wrong one would abort the caller's transaction."""
    try:
        return UUID(str(given).strip())
    except ValueError:
        raise ValueError(f"the id of a {what} must be a UUID, but this {type(given).__name__} is none") from None


def merge(earlier: Options, later: Options) -> Options:
    """Return the earlier options with the later ones on top. Raise an error if the later ones are wrong."""
    if unknown := later.keys() - Options.__optional_keys__:
        raise TypeError(f"unknown option `{min(unknown)}`; there are {', '.join(sorted(Options.__optional_keys__))}")
    if later.get("after") is not None and later.get("at") is not None:
        raise ValueError("a job can have only one of `after` and `at`")
    if later.get("unique") is not None and later.get("unique_per_job") is not None:
        raise ValueError("a job can have only one of `unique` and `unique_per_job`")
    if later.get("unique_until") not in (None, "settled", "started"):
        raise ValueError('`unique_until` must be "settled" or "started"')
    if later.get("priority") not in (None, *PARTITIONS):
        raise ValueError(f'`priority` must be "urgent", "normal" or "low", but got {later.get("priority")!r}')
    try:
        float(seconds(later.get("after") or 0))
    except (TypeError, ValueError):
        # The database's error would abort the caller's transaction.
        raise TypeError("`after` must be a timedelta or a number of seconds") from None
    deadline = later.get("deadline")
    if deadline is not None and (not isinstance(deadline, datetime) or deadline.utcoffset() is None):
        raise ValueError("`deadline` must be a datetime with a time zone")
    merged = earlier | later
    if (flow := later.get("flow")) is not None:
        merged["flow"] = read_id(flow, "flow")
    if later.get("after") is not None:
        merged["at"] = None
    if later.get("at") is not None:
        merged["after"] = None
    if later.get("unique") is not None:
        merged.pop("unique_per_job", None)
    if later.get("unique_per_job") is not None:
        merged.pop("unique", None)
    return merged


def timer_key(partition: str | None, unique: str) -> str:
    """Return the name of a scheduled unique job. Timers are unique in a queue, but jobs in a partition."""
    if partition in (None, "Default"):
        return unique
    key = json.dumps([partition, unique], separators=(",", ":"), ensure_ascii=False)
    return key if len(key.encode()) <= MAX_TIMER_KEY_BYTES else f"sha256:{hashlib.sha256(key.encode()).hexdigest()}"


def key_per_job(name: str, text: str) -> str:
    """Return the text of `unique` for the option `unique_per_job`."""
    return "job:" + json.dumps([name, text], separators=(",", ":"), ensure_ascii=False)


def warn_of_other_type(name: str) -> None:
    """Say that a job has the same `unique` as one of another type, so that only one of them runs."""
    warn_once(
        "the job `%s` has the same `unique` as a job of another type, so only one of the two runs; "
        "to keep types apart, use `unique_per_job`",
        name,
    )


def _is_transaction_id(text: str) -> bool:
    return 0 < len(text.encode()) <= MAX_TRANSACTION_ID_BYTES and not re.search(r"[\x00-\x1f\x7f-\x9f]", text)


def _text(value: object) -> str | None:
    return None if value is None else value if isinstance(value, str) else str(value)


def _partition(job: Enqueueable, own_key: Key | None = None) -> str | None:
    key = key_text(job.options.get("key") if own_key is None else own_key)
    reserved = PARTITIONS[job.options.get("priority") or job.priority]
    if key is not None and reserved is not None:
        raise ValueError('a job with a `key` cannot be urgent or low; leave out the key, or pass priority="normal"')
    return reserved or key


def _envelope(job: Enqueueable) -> dict[str, str]:
    correlation_id = job.options.get("correlation_id")
    return {"job_type": job.name} | ({"correlation_id": str(correlation_id)} if correlation_id else {})


def _headers(job: Enqueueable) -> dict[str, Any]:
    return dict(job.options.get("headers") or {}) | ({"x-show-payload": "true"} if job.shows_payload else {})


def schedule(job: Enqueueable, name: str, cron: str, payload: Mapping[str, Any]) -> Schedule:
    """Return the schedule that enqueues a job with its options."""
    if not all(isinstance(text, str) and text.strip() for text in (name, cron)):
        raise ValueError('a schedule needs a name, and a cron expression such as "0 3 * * * Europe/Berlin"')
    for option in ("after", "at", "deadline", "flow", "transaction_id", "unique", "unique_per_job", "unique_until"):
        if job.options.get(option) is not None:
            raise ValueError(f"the schedule `{name}` cannot have the option `{option}`")
    headers = _headers(job) | ({"x-skip-if-unfinished": True} if job.skip_if_unfinished else {})
    content = {"body": {**_envelope(job), "payload": payload}, "headers": headers or None}
    partition = _partition(job)
    return Schedule(job.queue, name, cron, "Default" if partition is None else partition, encode(content))


def _push_arguments(job: Enqueueable, own_key: Key | None = None) -> dict[str, Any]:
    queue, key, options = job.queue, _partition(job, own_key), job.options
    after, at = options.get("after"), options.get("at")
    unique, transaction_id = _text(options.get("unique")), _text(options.get("transaction_id"))
    arguments: dict[str, Any] = {"queue": queue, "partition": key, "transactionId": transaction_id, "deliverAt": at}
    arguments["flowId"] = options.get("flow")
    if unique is not None:
        arguments["checkJobType"] = True
    elif (per_job := _text(options.get("unique_per_job"))) is not None:
        unique = key_per_job(job.name, per_job)
    until = {"transactionId": unique, "uniqueUntil": options.get("unique_until") or "settled"}
    if unique is None:
        if options.get("unique_until"):
            raise ValueError("`unique_until` needs `unique_per_job` or `unique`")
    elif after is not None or at is not None:
        arguments["timerKey"] = timer_key(key, unique)
        # So the job holds its key once it is due.
        if transaction_id is None and _is_transaction_id(unique):
            arguments |= until
    elif transaction_id is None:
        arguments |= until
    else:
        raise ValueError("`unique` and `transaction_id` can be combined only with `after` or `at`")
    delay = None if after is None else float(seconds(after))
    return {name: value for name, value in {**arguments, "delaySeconds": delay}.items() if value is not None}


def items(
    connection: object,
    job: Enqueueable,
    payloads: Sequence[Mapping[str, Any]],
    announced: list[hooks.NewJob],
    keys: Sequence[Key | None] | None = None,
) -> str:
    """Return the argument of `queen.push_items`, after the hooks have seen each job."""
    options, envelope, headers = job.options, _envelope(job), _headers(job)
    if deadline := options.get("deadline"):
        headers["x-deadline"] = deadline.isoformat()
    # A program's own function for JSON applies only to the content, and not if `convert` has to read the result.
    encode_content = encoder(None if job.convert else connection)
    shared = encode(_push_arguments(job))[:-1]

    def start_of_item(key: Key | None = None) -> str:
        start = shared if key is None else encode(_push_arguments(job, key))[:-1]
        new = hooks.NewJob(
            job.name, job.queue, dict(headers), is_delayed=bool(options.get("after") or options.get("at"))
        )
        announced.append(new)
        for hook in hooks.before:
            hook(new)
        return f'{start},"headers":{encode_content(new.headers)}' if new.headers else start

    same = None if hooks.before or keys else start_of_item() if headers else shared
    bodies = (encode_content({**envelope, "payload": payload}) for payload in payloads)
    keyed = zip(bodies, keys or [None] * len(payloads), strict=True)
    return "[" + ",".join(f'{same or start_of_item(key)},"payload":{body}}}' for body, key in keyed) + "]"


def push(
    call: str,
    connection: object,
    job: Enqueueable,
    payloads: Sequence[Mapping[str, Any]],
    convert: Callable[[list[UUID]], T],
    keys: Sequence[Key | None] | None = None,
) -> T | Awaitable[T]:
    """Enqueue a job once for each payload, with one statement, and return the converted ids."""
    driver = driver_of(connection, f"{job.name}.{call}")
    return tell_outcome(
        driver,
        lambda announced: _send(driver, job, items(connection, job, payloads, announced, keys), len(payloads), convert),
    )


def _send(
    driver: Driver, job: Enqueueable, argument: str, count: int, convert: Callable[[list[UUID]], T]
) -> T | Awaitable[T]:
    options = job.options
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: convert(recorder.push(job, argument)))

    at = options.get("at")
    lacks_zone = isinstance(at, datetime) and at.utcoffset() is None
    is_unique = options.get("unique") is not None

    def read(result: list[Any]) -> T:
        if lacks_zone:
            logger.warning("`at` of the job `%s` has no time zone, so the session's was used: %s", job.name, result[1])
        if is_unique and result[2].endswith("_other_type"):
            warn_of_other_type(job.name)
        return convert([UUID(job_id) for job_id in result[0]])

    result = DETAILS if lacks_zone or is_unique or count != 1 else ONE_ID
    return driver.fetch(push_statement(result, argument), argument, read)


def push_statement(result: str, argument: str) -> str:
    """Return `PUSH` for this argument."""
    # Escapes suit every client encoding, but take up to three times the bytes. `jsonb` turns them into characters.
    return PUSH.format(result=result, conversion="::jsonb::text" if "\\u" in argument else "")


@overload
def cancel(connection: Connection, queue: str, job_id: UUID | str, *, group: str | None = None) -> Cancelled: ...
@overload
def cancel(
    connection: AsyncConnection, queue: str, job_id: UUID | str, *, group: str | None = None
) -> Awaitable[Cancelled]: ...
def cancel(
    connection: Connection | AsyncConnection, queue: str, job_id: UUID | str, *, group: str | None = None
) -> Cancelled | Awaitable[Cancelled]:
    """Cancel the job with the id that `enqueue` has returned, when the connection's transaction commits.

    Returns `cancelled` if it was waiting, `running`, `done` (also for a dead letter), or `unknown`. A worker interrupts
    a running job if its function is async. Pass `group` if the workers have one.
    """
    driver, checked_id = driver_of(connection, "queen_jobs.cancel"), UUID(str(job_id).strip())
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.cancel(queue, checked_id))

    def read(result: Cancelled) -> Cancelled:
        return result

    return driver.fetch(CANCEL, encode({"queue": queue, "id": checked_id, "consumer_group": group}), read)


@overload
def job_state(connection: Connection, queue: str, job_id: UUID | str, *, group: str | None = None) -> JobState: ...
@overload
def job_state(
    connection: AsyncConnection, queue: str, job_id: UUID | str, *, group: str | None = None
) -> Awaitable[JobState]: ...
def job_state(
    connection: Connection | AsyncConnection, queue: str, job_id: UUID | str, *, group: str | None = None
) -> JobState | Awaitable[JobState]:
    """Return the state of the job with the id that `enqueue` has returned. Pass `group` if the workers have one.

    It is `scheduled`, `waiting` (also between attempts), `running`, `done`, `dead`, or `unknown` (also if the job was
    cancelled or deleted).
    """
    driver, checked_id = driver_of(connection, "queen_jobs.job_state"), UUID(str(job_id).strip())
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.state(queue, checked_id))

    def read(result: JobState) -> JobState:
        return result

    return driver.fetch(STATE, encode({"queue": queue, "id": checked_id, "consumer_group": group}), read)
