"""Reads the rows of pops. What Python cannot read, such as a number of 5000 digits, becomes a dead letter."""

import json
from typing import Any

from .context import Context, read_job
from .database import Message
from .event_lease import ALL_TYPES, EventLease


def job_of(row: tuple[Any, ...]) -> tuple[Message, Context]:
    """Read a row of `TAKE`."""
    try:
        message = _message(row, row[7])
        return message, read_job(message)
    except Exception:
        message = _message(row, None)
        return message, Context(payload=message.body, job_id=message.message_id, queue=message.queue, message=message)


def events_of(row: tuple[Any, ...]) -> tuple[Message, Context]:
    """Read a row of `TAKE_EVENTS`."""
    row, event = row[:-1], json.loads(row[-1])
    try:
        message = _message(row, row[7])
        payload, problem = json.loads(message.body), event["problem"]
    except (RecursionError, ValueError):
        message = _message(row, None)
        payload, problem = message.body, "the event has a number that is too long, or is nested too deeply, for Python"
    return message, Context(
        job_type=None if problem else event["type"] or ALL_TYPES,
        payload=payload,
        job_id=message.message_id,
        queue=message.queue,
        attempt=1 + message.failures,
        deferrals=message.deferrals,
        age=max(0, message.now_ms - message.stored_at_ms) / 1000,
        headers=message.headers or {},
        message=message,
        key=event["key"],
        events=EventLease(event["ids"], event["others"], problem),
    )


def _message(row: tuple[Any, ...], headers: str | None) -> Message:
    return Message._make((*row[:7], headers and json.loads(headers), *row[8:]))
