"""Publishes events on a connection of the library's user."""

import json
from collections.abc import Awaitable, Mapping
from typing import Any, TypedDict, Unpack, overload
from uuid import UUID

from . import hooks
from ._drivers.base import Driver
from ._drivers.registry import driver_of
from ._producer.enqueue import ONE_ID, push_statement, tell_outcome
from ._testing.recorder import recorders
from ._values.checks import check_keys
from ._values.declared import ANY
from ._values.encode import encode, encode_event
from ._values.keys import key_text
from .connections import AsyncConnection, AsyncQuery, Connection, Query


class PublishOptions(TypedDict, total=False):
    """The options of `publish`, which explains them."""

    key: str | int | UUID | None
    headers: Mapping[str, Any] | None
    transaction_id: str | int | UUID | None


@overload
def publish(connection: Connection | Query, queue: str, event: object, **options: Unpack[PublishOptions]) -> UUID: ...
@overload
def publish(
    connection: AsyncConnection | AsyncQuery, queue: str, event: object, **options: Unpack[PublishOptions]
) -> Awaitable[UUID]: ...
def publish(
    connection: Connection | AsyncConnection | Query | AsyncQuery,
    queue: str,
    event: object,
    **options: Unpack[PublishOptions],
) -> UUID | Awaitable[UUID]:
    """Store an event when the connection's transaction commits, and return its id. Await it if the connection is async.

    The event is a dict, a dataclass or a pydantic model, with its type in the member `type`.

    - `key`: events with the same key keep their order. All events without a key share one.
    - `headers`: a JSON object that handlers find in `current_job().headers`.
    - `transaction_id`: store the event only if its key has had none with this id in the last hour.
    """
    if unknown := options.keys() - PublishOptions.__optional_keys__:
        raise TypeError(f"unknown option `{min(unknown)}`; there are headers, key, transaction_id")
    if isinstance(event, str | bytes):
        raise TypeError("an event is a dict, a dataclass or a model; if you have its JSON, pass json.loads(text)")
    driver, payload = driver_of(connection, "queen_jobs.publish"), encode_event(event, options.get("headers"))
    if not payload.startswith("{"):
        raise TypeError("an event is a dict, a dataclass or a model; publish several one by one")
    check_keys(event, ANY, "event")
    return tell_outcome(driver, lambda announced: _send(driver, queue, payload, options, announced))


def _send(
    driver: Driver, queue: str, payload: str, options: PublishOptions, announced: list[hooks.NewJob]
) -> UUID | Awaitable[UUID]:
    headers = dict(options.get("headers") or {})
    if hooks.before:
        new = hooks.NewJob(str(json.loads(payload).get("type", "")), queue, headers)
        announced.append(new)
        for hook in hooks.before:
            hook(new)
    names = {"partition": key_text(options.get("key")), "transactionId": options.get("transaction_id")}
    item = {"queue": queue, "headers": headers or None}
    item |= {
        name: value if isinstance(value, str) else str(value) for name, value in names.items() if value is not None
    }
    argument = f'[{encode(item)[:-1]},"payload":{payload}}}]'
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.publish(argument))
    return driver.fetch(push_statement(ONE_ID, argument), argument, lambda result: UUID(result[0]))
