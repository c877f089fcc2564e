"""How arguments arrive in a job."""

import json
import traceback
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID, uuid4

import psycopg
import pydantic
import pytest
import typing_extensions
from psycopg.types.json import set_json_dumps

from conftest import running, value, wait_until_settled
from queen_jobs import Job, Worker, job

CustomerId = NewType("CustomerId", UUID)
NOW = datetime(2030, 1, 31, 12, 0, 0, 123456, UTC)


class Color(Enum):
    """An enum."""

    RED = "red"


@dataclass
class Address:
    """A dataclass that contains itself."""

    street: str
    since: date | None = None
    earlier: list["Address"] = field(default_factory=list)


@dataclass
class Street:
    """Has a part of the fields of `Address`."""

    street: str


class Form(pydantic.BaseModel, strict=True, extra="forbid"):
    """A model that is hard to read again."""

    customer_id: UUID = pydantic.Field(alias="customerId")
    prices: dict[str, Decimal] = {}


class Point(NamedTuple):
    """A named tuple."""

    x: float
    at: time


class Line(TypedDict):
    """A typed dict."""

    price: Decimal


def taking(annotation: Any, queue: str = "arguments", convert: bool | None = True) -> Job[..., Any]:
    def function(x: Any) -> None: ...

    function.__annotations__ = {"x": annotation}
    return job(queue, convert=convert)(function)


def stored_payload(database: psycopg.Connection, queue: str) -> Any:
    return value(database, "SELECT payload -> 'payload' FROM queen.messages(%s)", queue)


@pytest.mark.parametrize(
    ("annotation", "argument"),
    [
        (UUID, uuid4()),
        (CustomerId, uuid4()),
        (datetime, NOW),
        (datetime, NOW.replace(tzinfo=None)),
        (timedelta, timedelta(days=3, microseconds=5)),
        (Decimal, Decimal("0.10")),
        (bytes, "é".encode()),
        (Color, Color.RED),
        (Literal["a", Color.RED], Color.RED),
        ("Address", Address("Elm", NOW.date(), [Address("Oak")])),
        (Street | Address, Address("Elm", NOW.date())),
        (Address | None, None),
        (UUID | str, "text"),
        (Form, Form(customerId=uuid4(), prices={"tea": Decimal("1.50")})),
        (list[Form], [Form(customerId=uuid4())]),
        (pydantic.HttpUrl, pydantic.HttpUrl("https://example.com/")),
        (Annotated[UUID, "documentation"], uuid4()),
        (dict[UUID, set[int]], {uuid4(): {1, 2}}),
        (dict[int, tuple[str, Decimal]], {7: ("a", Decimal(1))}),
        (tuple[date, ...], (NOW.date(),) * 3),
        (Point, Point(1.5, time(12, 30))),
        (Line, {"price": Decimal("2.5")}),
        (Any, {"a": [1, None, "NaN 1e+5 \\u0000 😀"]}),
        (Any, 6.022e23),
        (Any, [1e16, -1.7976931348623157e308, 5e-324, 10**30, 2.0]),
    ],
    ids=lambda case: type(case).__name__,
)
def test_an_argument_arrives_unchanged(
    database: psycopg.Connection, queue: str, annotation: Any, argument: Any
) -> None:
    chosen = taking(annotation, queue)
    chosen.enqueue(database, argument)
    assert repr(chosen.arguments(stored_payload(database, queue))) == repr({"x": argument})


@pytest.mark.parametrize(
    ("annotation", "payload", "problem"),
    [
        (int, "secret", "field `x` does not fit the type int"),
        (int, 1.5, "field `x` does not fit the type int"),
        (UUID, "secret", "field `x` does not fit the type UUID"),
        (datetime, "secret", "field `x` does not fit the type datetime"),
        (Color, "secret", "field `x` does not fit the type Color"),
        (list[str], "secret", "field `x` does not fit the type list"),
        (dict[str, int], {"secret": "secret"}, "field `x[…]` does not fit the type int"),
        (Address | None, {"street": "secret", "earlier": [{}]}, "missing field `x.earlier[0].street`"),
        (Form, {"customer_id": "secret"}, "field `x.customer_id` does not fit: uuid_parsing"),
        (Form, {"customer_id": str(uuid4()), "secret": 1}, "field `x` does not fit: extra_forbidden"),
        (Form, {}, "field `x.customerId` does not fit: missing"),
        (pydantic.PositiveInt, -1, "field `x` does not fit: greater_than"),
    ],
)
def test_an_error_names_the_field_but_no_value(annotation: Any, payload: Any, problem: str) -> None:
    with pytest.raises(ValueError, match="field") as error:
        taking(annotation).arguments({"x": payload})
    assert str(error.value) == problem
    assert "secret" not in "".join(traceback.format_exception(error.value))


@pytest.mark.parametrize(
    ("by_job", "by_worker", "expected"),
    [(None, False, str), (None, True, UUID), (True, False, UUID), (False, True, str)],
)
def test_the_job_decides_on_converting_before_the_worker(by_job: Any, by_worker: bool, expected: type) -> None:
    assert type(taking(UUID, convert=by_job).arguments({"x": str(uuid4())}, convert=by_worker)["x"]) is expected


def test_an_unreadable_annotation_affects_only_its_parameter(caplog: pytest.LogCaptureFixture) -> None:
    @job("arguments", convert=True)
    def function(a: "OnlyForTypeCheckers", b: Decimal, c: str = None) -> None: ...  # noqa: F821, RUF013

    assert function.arguments({"a": 1, "b": "2", "c": None}) == {"a": 1, "b": Decimal(2), "c": None}
    assert "`a` of" in caplog.text


async def test_a_worker_converts_and_a_misfit_is_a_dead_letter_at_once(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    seen = []

    @job(queue, convert=True)
    def deliver(to: Address, at: datetime) -> None:
        seen.append((to, at))

    unchecked = job(queue, convert=False)(deliver.function)
    unchecked.enqueue_many(database, [{"to": Address("Elm"), "at": at} for at in (NOW, "secret")])
    async with running(Worker(deliver, unknown_jobs_wait=0)):
        await wait_until_settled(database, queue)
    assert seen == [(Address("Elm"), NOW)]
    assert value(database, "SELECT array_agg(error_code) FROM queen.dlq(%s)", queue) == ["decode_error"]
    assert "field `at` does not fit" in caplog.text
    assert "secret" not in caplog.text


async def test_null_stands_for_no_arguments_as_in_rust(database: psycopg.Connection, queue: str) -> None:
    seen = []
    bare = job(queue, name="bare")(lambda: seen.append("bare"))
    grown = job(queue, name="grown")(lambda days=7: seen.append(days))
    required = job(queue, name="required")(lambda days: seen.append(days))
    for name, payload in [("bare", None), ("grown", None), ("required", None), ("bare", []), ("bare", 0)]:
        database.execute(
            "SELECT queen.push(%s, %s::jsonb)", [queue, json.dumps({"job_type": name, "payload": payload})]
        )
    async with running(Worker(bare, grown, required, concurrency=1, unknown_jobs_wait=0)):
        await wait_until_settled(database, queue)
    assert seen == ["bare", 7]
    assert value(database, "SELECT array_agg(error_code) FROM queen.dlq(%s)", queue) == ["decode_error"] * 3


class Login(pydantic.BaseModel):
    """Its JSON has asterisks for the password."""

    passwords: list[pydantic.SecretStr]


@pytest.mark.parametrize(
    ("argument", "problem"),
    [
        (object(), "type object"),
        ({(1, 2): 3}, "keys of the type tuple"),
        (float("nan"), "NaN"),
        ([float("-inf")], "infinity"),
        ("secret\0", "NUL"),
        ("secret\ud800", "surrogate"),
        (b"secret\xff", "UTF-8"),
        (Login(passwords=["secret"]), "asterisks"),
    ],
)
def test_what_cannot_be_stored_is_refused_before_the_transaction_fails(
    database: psycopg.Connection, argument: object, problem: str
) -> None:
    with database.transaction():
        with pytest.raises((TypeError, ValueError), match=problem) as error:
            taking(Any, convert=None).enqueue(database, argument)
        assert value(database, "SELECT 1") == 1
    assert "secret" not in str(error.value)


def test_a_programs_own_function_for_json_comes_first_without_converting(
    database: psycopg.Connection, queue: str
) -> None:
    set_json_dumps(lambda value: json.dumps(value, default=float).encode(), database)
    taking(Any, queue, convert=False).enqueue(database, Decimal("1.5"))
    assert stored_payload(database, queue) == {"x": 1.5}


def test_a_job_passes_through_jsonb_only_to_shorten_its_escapes(database: psycopg.Connection, queue: str) -> None:
    for argument in [{"bb": 1, "a": 2}, "Zoë"]:
        taking(Any, queue, convert=None).enqueue(database, argument)
    texts = value(database, 'SELECT array_agg(payload_text ORDER BY "offset") FROM queen.messages(%s)', queue)
    assert '{"bb": 1, "a": 2}' in texts[0]
    assert '"Zoë"' in texts[1]


@dataclass
class Created:
    """Has the fields of `Deleted`."""

    number: int
    by: str = None


@dataclass
class Deleted:
    """Has the fields of `Created`."""

    number: int
    by: str = None


class Rate(Enum):
    """Its values are not JSON."""

    LOW = Decimal("0.07")


class Fee(typing_extensions.TypedDict):
    """The kind of typed dict that pydantic demands."""

    amount: Decimal


@pytest.mark.parametrize(
    ("annotation", "stored", "meant"),
    [
        (datetime | date, "2030-01-31", date(2030, 1, 31)),
        (datetime | date, NOW.isoformat(), NOW),
        (Created, {"number": 1, "by": None}, Created(1)),
        (Rate, "0.07", Rate.LOW),
        (Fee, {"amount": "1.10"}, {"amount": Decimal("1.10")}),
    ],
)
def test_what_json_has_blurred_arrives_as_it_was(annotation, stored, meant):
    assert taking(annotation).arguments({"x": stored}) == {"x": meant}


def test_classes_with_the_same_fields_are_not_guessed():
    with pytest.raises(ValueError, match="fits both Created and Deleted"):
        taking(Created | Deleted).arguments({"x": {"number": 1, "by": "ada"}})
