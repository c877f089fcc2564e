"""A handler gets the values that were published, and keys are spelled as in the other libraries."""

import asyncio
import json
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from functools import reduce
from operator import getitem
from pathlib import Path
from typing import TYPE_CHECKING, Any, Generic, TypeVar
from uuid import UUID, uuid4

import psycopg
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel, Field

from conftest import URL, drain, value
from queen_jobs import Subscriber, Worker, job, opentelemetry, publish
from queen_jobs._broker.replays import Original
from queen_jobs.testing import CapturedEvent, capture, deliver

if TYPE_CHECKING:
    from fractions import Fraction

T = TypeVar("T")


def vectors(name: str) -> Any:
    return json.loads((Path(__file__).parents[3] / f"crates/queen-jobs/vectors/{name}.json").read_text())


async def received(database: psycopg.Connection, annotation: Any, payloads: list[str]) -> list[Any]:
    """Return what a handler of events gets, after checking that a job gets the same."""
    got, queue = [], str(uuid4())

    def handle(event: annotation) -> None:
        got.append(event)

    for payload in payloads:
        database.execute("SELECT queen.push(%s, %s::jsonb)", [f"{queue}-events", payload])
        body = f'{{"job_type": "handle", "payload": {{"event": {payload}}}}}'
        database.execute("SELECT queen.push(%s, %s::jsonb)", [queue, body])
    subscriber = Subscriber(f"{queue}-events", "g", until_empty=True, concurrency=1)
    subscriber.on("*")(handle)
    await subscriber.run_until(psycopg.conninfo.make_conninfo(URL, dbname=database.info.dbname), asyncio.sleep(60))
    await drain(database, Worker(job(queue, convert=True)(handle), concurrency=1))
    assert repr(got[: len(payloads)]) == repr(got[len(payloads) :])
    return got[: len(payloads)]


async def test_integers_and_plain_values_arrive_whole(database: psycopg.Connection, warnings: Any) -> None:
    integers, unchanged = vectors("values")["integers"], vectors("values")["unchanged"]
    got = await received(database, dict, [vector["payload"] for vector in integers + unchanged])
    for vector, event in zip(integers, got, strict=False):
        assert repr(reduce(getitem, vector["path"], event)) == vector["digits"]
    assert got[len(integers) :] == [json.loads(vector["payload"]) for vector in unchanged]
    assert "more digits" not in warnings.text


@dataclass
class Price:
    """A dataclass with a decimal."""

    amount: Decimal


class PriceModel(BaseModel, strict=True):
    """A model with a decimal, beside a float that must stay a number."""

    total: Decimal | None = Field(alias="amount")
    ratio: float = 0


class Cart(BaseModel):
    """Has decimals at some depth."""

    models: list[PriceModel]
    records: dict[str, Price]


async def test_a_decimal_has_every_digit(database: psycopg.Connection, warnings: Any) -> None:
    payloads, digits = ([vector[name] for vector in vectors("values")["decimals"]] for name in ("payload", "digits"))
    assert [str(price.amount) for price in await received(database, Price, payloads)] == digits
    nested = [f'{{"models": [{text[:-1]}, "ratio": 0.50}}], "records": {{"a": {text}}}}}' for text in payloads]
    carts = await received(database, Cart, nested)
    assert [str(cart.models[0].total) for cart in carts] == [str(cart.records["a"].amount) for cart in carts] == digits
    assert "more digits" not in warnings.text
    assert {type(event["amount"]) for event in await received(database, dict, payloads)} == {float}
    assert "more digits" in warnings.text


@pytest.mark.parametrize("vector", vectors("values")["durations"], ids=lambda vector: vector["title"])
def test_durations_are_seconds_or_iso(vector: dict[str, Any]) -> None:
    @job("q", convert=True)
    def pause(time: timedelta) -> None: ...

    if vector["seconds"] is None:
        with pytest.raises(ValueError, match=r"^field `time` does not fit the type timedelta$"):
            pause.arguments({"time": vector["value"]})
    else:
        assert pause.arguments({"time": vector["value"]})["time"].total_seconds() == vector["seconds"]


@dataclass
class Envelope(Generic[T]):
    """A generic dataclass."""

    day: T | None


@dataclass
class Dated(Envelope[date]):
    """Inherits a generic field."""


@dataclass
class PartlyReadable:
    """Has an annotation that only type checkers can read."""

    day: "date"
    share: "Fraction | None" = None


async def check_conversion(kinds: tuple[Any, ...], database: psycopg.Connection) -> None:
    payload = {"all": [{"day": "2030-01-02"}] * len(kinds)}
    [event] = await received(database, dict[str, tuple[kinds]], [json.dumps(payload)])
    assert [one.day for one in event["all"]] == [date(2030, 1, 2)] * len(kinds)


async def test_sqlmodel_tables_are_converted(database: psycopg.Connection) -> None:
    # The other tests also run with a SQLAlchemy that is too old for this import.
    import sqlmodel

    class Holiday(sqlmodel.SQLModel, table=True):
        """A table, whose constructor converts nothing."""

        day: date = sqlmodel.Field(primary_key=True)

    await check_conversion((Holiday,), database)


async def test_generic_and_partly_readable_dataclasses_are_converted(database: psycopg.Connection) -> None:
    await check_conversion((Envelope[date], Dated, PartlyReadable), database)


def test_captured_jobs_and_results_are_converted_like_the_arguments_in_a_worker() -> None:
    @job("q", convert=True, keep_result=True)
    def task(event: Dated) -> Envelope[date]:
        assert event.day == date.min
        return Envelope(event.day)

    with capture() as jobs:
        job_id = task.enqueue(jobs.connection, Dated(date.min))
        assert jobs.run() == 1
        assert task.result(jobs.connection, job_id).value == Envelope(date.min)


@pytest.mark.parametrize("vector", vectors("keys"), ids=lambda vector: vector["title"])
def test_keys_have_one_spelling(vector: dict[str, Any], database: psycopg.Connection, queue: str) -> None:
    key = {"text": str, "uuid": UUID, "enum": Enum("Region", {"EU": "eu"})}.get(vector["kind"], json.loads)(
        vector["given"]
    )
    task = job(queue)(lambda: None)
    for store in (
        lambda: publish(database, queue, {}, key=key),
        lambda: task.with_options(key=key).enqueue(database),
        lambda: task.enqueue_many(database, [{}], keys=[key]),
    ):
        with nullcontext() if vector["stored"] else pytest.raises(TypeError, match=r"pass str\(key\)"):
            store()
    if vector["stored"]:
        assert value(database, "SELECT array_agg(partition) FROM queen.messages(%s)", queue) == [vector["stored"]] * 3


def test_each_job_can_have_its_own_key() -> None:
    task = job("q")(lambda: None)
    with capture() as jobs:
        task.with_options(key="all", headers={"a": 1}).enqueue_many(jobs.connection, [{}] * 3, keys=[0, None, "b"])
        with pytest.raises(ValueError, match="each of the 2 jobs, but has 1"):
            task.enqueue_many(jobs.connection, [{}, {}], keys=[1])
        with pytest.raises(TypeError, match="is a list"):
            task.enqueue_many(jobs.connection, [{}, {}], keys="ab")
        with pytest.raises(ValueError, match="cannot be urgent"):
            task.with_options(priority="urgent").enqueue_many(jobs.connection, [{}], keys=[1])
    assert [(one.key, one.headers) for one in jobs] == [(key, {"a": 1}) for key in ("0", "all", "b")]


def test_an_event_has_the_type_of_its_class_and_warns_of_aliases(warnings: Any) -> None:
    @dataclass
    class Paid:
        type = "Paid"

    class Chosen(PriceModel, serialize_by_alias=True):
        pass

    with capture() as jobs:
        for event in (Paid(), Chosen(amount=None)):
            publish(jobs.connection, "q", event)
        assert not warnings.text
        publish(jobs.connection, "q", PriceModel(amount=None))
    assert [one.payload for one in jobs.events] == [
        {"type": "Paid"},
        {"amount": None, "ratio": 0},
        {"total": None, "ratio": 0},
    ]
    assert "serialize_by_alias" in warnings.text


@pytest.mark.parametrize("vector", vectors("scheduled_for"), ids=lambda vector: vector["title"])
def test_the_scheduled_time_is_in_the_transaction_id(vector: dict[str, Any]) -> None:
    expected = vector["scheduled_for"] and datetime.fromisoformat(vector["scheduled_for"])
    assert Original(uuid4(), vector["transaction_id"]).scheduled_for == expected


def test_deliver_reads_the_type_in_an_http_header() -> None:
    subscriber = Subscriber("q", "g")
    subscriber.on("was paid")(lambda event: None)
    assert deliver(subscriber, CapturedEvent({"type": "card"}, "q", headers={"Ce-Type": '"was%20paid"'}))


async def test_the_span_of_a_batch_links_to_each_event(database: psycopg.Connection, queue: str) -> None:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    subscriber = Subscriber(queue, "g", until_empty=True)
    subscriber.on("A", batch=10)(lambda events: None)
    opentelemetry.instrument(provider)
    try:
        for _ in range(3):
            publish(database, queue, {"type": "A"})
        await subscriber.run_until(URL, asyncio.sleep(60))
    finally:
        opentelemetry.uninstrument()
    *created, batch = exporter.get_finished_spans()
    assert [link.context.span_id for link in batch.links] == [span.context.span_id for span in created]
    assert (batch.parent, batch.attributes["messaging.batch.message_count"]) == (None, 3)


async def test_unreadable_headers_cost_a_batch_only_their_event(database: psycopg.Connection, queue: str) -> None:
    got = []
    subscriber = Subscriber(queue, "g", until_empty=True)
    subscriber.on("A", batch=10)(lambda events: got.extend(events))
    for digits in (1, 5000, 1):
        headers = f'{{"n": [{"1" * digits}]}}'
        database.execute("""SELECT queen.push(%s, '{"type": "A"}', headers => %s::jsonb)""", [queue, headers])
    await subscriber.run_until(URL, asyncio.sleep(60))
    assert (len(got), value(database, "SELECT count(*) FROM queen.dlq(%s)", queue)) == (2, 1)
