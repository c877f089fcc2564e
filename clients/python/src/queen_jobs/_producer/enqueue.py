"""Stores jobs on a connection of the library's user, and tells the hooks."""

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Protocol, TypeVar, cast
from uuid import UUID

from .. import hooks
from .._broker.schedules_and_rates import Schedule
from .._common.input import read_id, seconds
from .._drivers.base import Driver
from .._drivers.psycopg import encoder
from .._drivers.registry import driver_of
from .._testing.recorder import recorders
from .._values.encode import dump, encode
from .._values.keys import Key, key_text
from ..enqueue import Options, Priority
from ..hooks import NewJob
from .unique import key_per_job, timer_key

T = TypeVar("T")

PARTITIONS: dict[Priority, str | None] = {"urgent": "__URGENT__", "normal": None, "low": "__LOW__"}
"""The partitions that the broker reserves for priorities, in the order of delivery."""
MAX_TRANSACTION_ID_BYTES = 65_535

PUSH = """
SELECT {result} FROM queen.push_items(CAST(
$1
       AS text){conversion})"""

ONE_ID = """concat('["', message_id, '"]')"""
ALL_IDS = "coalesce(json_agg(message_id), '[]')::text"


class Enqueueable(Protocol):
    """The members of a `Job` that decide how it is stored."""

    name: str
    queue: str
    options: Options
    priority: Priority
    shows_payload: bool
    skip_if_unfinished: bool
    flow_name: str | None
    flow_group: str | None
    keeps_members: bool
    stops_on_failure: bool | None

    def encode_payload(self, payload: Mapping[str, Any], connection: object) -> str:
        """Return the JSON of the arguments. Raise `TypeError` if a worker would not get them as they are."""


def merge(earlier: Options, later: Options) -> Options:
    """Return the earlier options with the later ones on top. Raise an error if the later ones are wrong."""
    if unknown := later.keys() - Options.__optional_keys__:
        raise TypeError(f"unknown option `{min(unknown)}`; there are {', '.join(sorted(Options.__optional_keys__))}")
    if later.get("after") is not None and later.get("at") is not None:
        raise ValueError("a job can have only one of `after` and `at`")
    if later.get("unique_until") not in (None, "settled", "started"):
        raise ValueError('`unique_until` must be "settled" or "started"')
    if later.get("priority") not in (None, *PARTITIONS):
        raise ValueError(f'`priority` must be "urgent", "normal" or "low", but got {later.get("priority")!r}')
    try:
        float(seconds(later.get("after") or 0))
    except (TypeError, ValueError):
        # The database's error would abort the caller's transaction.
        raise TypeError("`after` must be a timedelta or a number of seconds") from None
    for name in ("at", "deadline"):
        if (time := later.get(name)) is not None and (not isinstance(time, datetime) or time.utcoffset() is None):
            raise ValueError(f"`{name}` must be a datetime with a time zone; for local time, call its astimezone()")
    merged = earlier | later
    if (flow := later.get("flow")) is not None:
        merged["flow"] = read_id(flow, "flow")
    if later.get("after") is not None:
        merged["at"] = None
    if later.get("at") is not None:
        merged["after"] = None
    return merged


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


def _body_start(job: Enqueueable) -> str:
    """Return the JSON of a job up to its arguments."""
    return f'{dump(_envelope(job))[:-1]}, "payload": '


def _headers(job: Enqueueable) -> dict[str, Any]:
    return dict(job.options.get("headers") or {}) | ({"x-show-payload": "true"} if job.shows_payload else {})


def schedule(job: Enqueueable, name: str, cron: str, payload: Mapping[str, Any]) -> Schedule:
    """Return the schedule that enqueues a job with its options."""
    if not all(isinstance(text, str) and text.strip() for text in (name, cron)):
        raise ValueError('a schedule needs a name, and a cron expression such as "0 3 * * * Europe/Berlin"')
    for option in ("after", "at", "deadline", "flow", "transaction_id", "unique_per_job", "unique_until"):
        if job.options.get(option) is not None:
            raise ValueError(f"the schedule `{name}` cannot have the option `{option}`")
    headers = _headers(job) | ({"x-skip-if-unfinished": True} if job.skip_if_unfinished else {})
    content = (
        f'{{"body": {_body_start(job)}{job.encode_payload(payload, None)}}}, "headers": {encode(headers or None)}}}'
    )
    partition = _partition(job)
    return Schedule(job.queue, name, cron, "Default" if partition is None else partition, content)


def _push_arguments(job: Enqueueable, own_key: Key | None = None) -> dict[str, Any]:
    queue, key, options = job.queue, _partition(job, own_key), job.options
    after, at = options.get("after"), options.get("at")
    transaction_id = _text(options.get("transaction_id"))
    arguments: dict[str, Any] = {"queue": queue, "partition": key, "transactionId": transaction_id, "deliverAt": at}
    arguments["flowId"] = options.get("flow")
    per_job = _text(options.get("unique_per_job"))
    unique = None if per_job is None else key_per_job(job.name, per_job)
    until = {"transactionId": unique, "uniqueUntil": options.get("unique_until") or "settled"}
    if unique is None:
        if options.get("unique_until"):
            raise ValueError("`unique_until` needs `unique_per_job`")
    elif after is not None or at is not None:
        arguments["timerKey"] = timer_key(key, unique)
        # So the job holds its key once it is due.
        if transaction_id is None and _is_transaction_id(unique):
            arguments |= until
    elif transaction_id is None:
        arguments |= until
    else:
        raise ValueError("`unique_per_job` and `transaction_id` can be combined only with `after` or `at`")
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
    options, body_start, headers = job.options, _body_start(job), _headers(job)
    if deadline := options.get("deadline"):
        headers["x-deadline"] = deadline.isoformat()
    shared = encode(_push_arguments(job))[:-1]

    def start_of_item(key: Key | None = None) -> str:
        start = shared if key is None else encode(_push_arguments(job, key))[:-1]
        new = hooks.NewJob(
            job.name, job.queue, dict(headers), is_delayed=bool(options.get("after") or options.get("at"))
        )
        announced.append(new)
        for hook in hooks.before:
            hook(new)
        return f'{start},"headers":{encoder(connection)(new.headers)}' if new.headers else start

    same = None if hooks.before or keys else start_of_item() if headers else shared
    bodies = (f"{body_start}{job.encode_payload(payload, connection)}}}" for payload in payloads)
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
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: convert(recorder.push(job, argument)))

    statement = push_statement(ONE_ID if count == 1 else ALL_IDS, argument)
    return driver.fetch(statement, argument, lambda ids: convert([UUID(job_id) for job_id in ids]))


def push_statement(result: str, argument: str) -> str:
    """Return `PUSH` for this argument."""
    # Escapes suit every client encoding, but take up to three times the bytes. `jsonb` turns them into characters.
    return PUSH.format(result=result, conversion="::jsonb::text" if "\\u" in argument else "")


def tell_outcome(driver: Driver, send: Callable[[list[NewJob]], T]) -> T:
    """Return the id or the ids that `send` returns, or its awaitable. It lists the jobs that it shows to the hooks."""
    jobs: list[NewJob] = []

    def tell(outcome: Any) -> None:
        for n, job in enumerate(jobs):
            for listener in job.listeners:
                listener(outcome[n] if isinstance(outcome, list) else outcome)

    async def tell_later(sending: Awaitable[object]) -> object:
        try:
            ids = await sending
        except BaseException as error:
            tell(error)
            raise
        tell(ids)
        return ids

    try:
        sent = send(jobs)
    except BaseException as error:
        tell(error)
        raise
    if not driver.is_async:
        tell(sent)
    elif any(job.listeners for job in jobs):
        return cast("T", driver.named(tell_later(cast("Awaitable[object]", sent))))
    return sent
