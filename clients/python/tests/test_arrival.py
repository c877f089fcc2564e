"""Arguments arrive as they were enqueued, or each way to enqueue them names the field that would not."""

import inspect
import json
import threading
import traceback
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Annotated, Any, Generic, NewType, TypeVar
from uuid import UUID, uuid4

import psycopg
import pydantic
import pytest
from psycopg.types.json import set_json_dumps
from pydantic import AfterValidator, BaseModel, Field, PrivateAttr, RootModel

from conftest import drain, value
from queen_jobs import Job, Worker, job, publish
from queen_jobs.testing import capture
from random_arguments import BERLIN, Color, Comment, Money, PartialRefund, Price, Refund, Request, Size, snapshot

T = TypeVar("T")
NONE = inspect.Parameter.empty
SAME = object()


def taking(annotation: Any, queue: str = "q", **options: Any) -> tuple[Job[..., Any], list[Any]]:
    arrived = []

    def function(x: annotation) -> None:
        arrived.append(x)

    return job(queue, **options)(function), arrived


def arrival(annotation: Any, argument: Any, **options: Any) -> Any:
    task, arrived = taking(annotation, **options)
    with capture() as jobs:
        task.enqueue(jobs.connection, argument)
        jobs.run()
    return arrived[0]


async def test_a_worker_converts_by_default(database: psycopg.Connection, queue: str) -> None:
    totals = []

    @job(queue)
    def invoice(price: Decimal, quantity: int) -> None:
        totals.append(price * quantity)

    invoice.enqueue(database, Decimal(5), 3)
    await drain(database, Worker(invoice))
    assert totals == [15]


@dataclass
class Total:
    """Its constructor computes the same again, and makes objects that are no data."""

    prices: list[Decimal]
    total: Decimal = field(init=False)
    lock: Any = field(init=False, default_factory=threading.Lock, compare=False)
    itself: Any = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        self.total, self.itself = sum(self.prices), self


class Settings(BaseModel, use_enum_values=True, extra="allow"):
    """Has the habits of pydantic that must not count as a change."""

    size: Size = Size.SMALL
    fee: Decimal = 0
    refunds: frozenset[Refund] = frozenset([Refund(7)])
    name: Annotated[str, AfterValidator(str.lower)] = Field("", alias="Name")
    at: pydantic.AwareDatetime = datetime(2030, 1, 1, tzinfo=BERLIN)


class Box(BaseModel, Generic[T]):
    """A generic model."""

    content: T


@dataclass(slots=True)
class Letter:
    """Its annotation leaves out the `None` of its default."""

    subject: str = None


class FrozenTime(datetime):
    """What a test's clock returns."""


@pytest.mark.parametrize(
    ("annotation", "argument", "expected"),
    [
        (Counter[int], Counter([7, 7]), SAME),
        (defaultdict[str, Decimal], defaultdict(Decimal, a=Decimal(5)), SAME),
        (defaultdict[str, list[date]], defaultdict(list, a=[date.min]), SAME),
        (defaultdict[str, defaultdict[int, int]], defaultdict(lambda: defaultdict(int)), SAME),
        (OrderedDict[str, Decimal], OrderedDict(a=Decimal(6), zz=Decimal(5)), SAME),
        (deque[UUID], deque([uuid4()]), SAME),
        (Money, Money("1.50"), SAME),
        (bytearray, bytearray(b"ab"), SAME),
        (Decimal, Decimal("NaN"), SAME),
        (NewType("Count", int) | None, 7, SAME),
        (datetime, datetime(2030, 3, 30, 9, tzinfo=BERLIN), SAME),
        (datetime, FrozenTime(2030, 1, 1, tzinfo=UTC), datetime(2030, 1, 1, tzinfo=UTC)),
        (Iterable[int], range(2), [0, 1]),
        (NONE, (date.min, {7}), ["0001-01-01", [7]]),
        (NONE, Comment(text="a"), {"text": "a"}),
        ("OnlyForTypeCheckers", {"a": [1]}, SAME),
        (Annotated[str, AfterValidator(str.lower)], "ADA", "ada"),
        (pydantic.HttpUrl, "https://example.com", pydantic.HttpUrl("https://example.com/")),
        (RootModel[list[int]], [1], RootModel[list[int]]([1])),
        (Box[Refund], Box(content=Refund(7)), Box[Refund](content=Refund(7))),
        (Letter, Letter(), SAME),
        (set[tuple[int, int]], [[n, n] for n in range(3)], {(0, 0), (1, 1), (2, 2)}),
        (Annotated[dict[str, Any] | Comment, Field()], {"text": "a"}, SAME),
        (Refund, {"order": 7, "cents": None}, Refund(7)),
    ],
    ids=lambda case: type(case).__name__,
)
def test_a_healthy_argument_arrives(annotation: Any, argument: Any, expected: Any) -> None:
    assert snapshot(arrival(annotation, argument)) == snapshot(argument if expected is SAME else expected)


def test_a_schedule_may_be_added_before_a_class_of_its_annotations_is_defined(monkeypatch: pytest.MonkeyPatch) -> None:
    @dataclass
    class Report:
        refund: "DefinedLater | None" = None  # noqa: F821

    task, arrived = taking(Report)
    task.add_cron("nightly", "0 3 * * *", Report())
    monkeypatch.setitem(globals(), "DefinedLater", Refund)
    with capture() as jobs:
        task.enqueue(jobs.connection, Report(Refund(7)))
        jobs.run()
    assert arrived == [Report(Refund(7))]


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_a_class_may_compute_its_fields_again() -> None:
    assert arrival(Total, Total([Decimal(2), Decimal(3)])).total == 5
    assert arrival(Settings, Settings(Name="Ada", more=[1])) == Settings(Name="Ada", more=[1])
    assert arrival(Settings, {"Name": "Ada", "more": 1}) == Settings(Name="Ada", more=1)


class Hidden(BaseModel):
    """Has state that pydantic does not write."""

    note: str = Field("", exclude=True)


class Keyed(BaseModel):
    """Makes a new key each time."""

    _key: UUID = PrivateAttr(default_factory=uuid4)


@pytest.mark.parametrize(
    ("annotation", "argument", "problem"),
    [
        (Price, Price(5), "`x.cents` would arrive with another value"),
        (list[Comment], [Comment(text="hunter2 & co")], "`x[0].text` would arrive with another value"),
        (Request, Request(), "`x.key` would arrive with another value"),
        (Hidden, Hidden(note="hunter2"), "`x.note` would arrive with another value"),
        (Keyed, Keyed(), "`x._key` would arrive with another value"),
        (Refund, PartialRefund(7, 500), "`x` has the type PartialRefund, but would arrive as Refund"),
        (Box[Refund], Box[Refund](content=PartialRefund(7, 5)), "`x.content` has the type PartialRefund"),
        (TypeVar("Bound", bound=Refund), Refund(7), "`x` has the type Refund, but would arrive as dict"),
        (Refund, {"order": 7, "hunter2": 500}, "`x` has a member that Refund lacks"),
        (time, time(9, tzinfo=BERLIN), "`x` would lose its time zone"),
        (NONE, {7: 2}, "`x` has a key of the type int"),
        (dict, {"hunter2": {uuid4(): 2}}, "`x[…]` has a key of the type UUID"),
        (NONE, Decimal(5), "`x` has the type Decimal, but would arrive as str"),
        (dict[str, Any], {"hunter2": Box(content=Decimal(5))}, "`x[…][…]` has the type Decimal"),
        ("OnlyForTypeCheckers", uuid4(), "`x` has the type UUID, but would arrive as str"),
        (float | timedelta, timedelta(hours=1), "`x` has the type timedelta, but would arrive as float"),
        (float, timedelta(hours=1), "`x` has the type timedelta, but would arrive as float"),
        (Decimal | str, Decimal(5), "`x` has the type Decimal, but would arrive as str"),
        (date | str, date.min, "`x` has the type date, but would arrive as str"),
        (Color | str, Color.RED, "`x` has the type Color, but would arrive as str"),
        (Size | str, Size.SMALL, "`x` has the type Size, but would arrive as str"),
        (dict[str, Any] | Comment, {"text": "a"}, "`x` has the type dict, but would arrive as Comment"),
        (dict[int | str, str], {1: "a", "1": "b"}, "`x`: a dict has two keys with the same text"),
        (OrderedDict[str, int], OrderedDict(zz=1, a=2), "`x` would arrive in another order"),
        (Box[OrderedDict], Box[OrderedDict](content=OrderedDict(zz=1, a=2)), "`x.content` would arrive in another"),
        (date, datetime(2030, 1, 1), "`x` does not fit the type date"),
        (str, None, "`x` does not fit the type str"),
        (str, 5, "`x` does not fit the type str"),
        (int, "hunter2", "`x` does not fit the type int"),
        (float, Decimal(5), "`x` does not fit the type float"),
        (int, Decimal(5), "`x` does not fit the type int"),
        (bytes, bytearray(b"ab"), "`x` does not fit the type bytes"),
    ],
    ids=lambda case: type(case).__name__,
)
def test_an_argument_that_would_change_is_refused(annotation: Any, argument: Any, problem: str) -> None:
    with capture() as jobs, pytest.raises(TypeError) as refused:
        taking(annotation)[0].enqueue(jobs.connection, argument)
    assert str(refused.value).startswith(f"cannot enqueue the job `function`: field {problem}")
    assert "hunter2" not in "".join(traceback.format_exception(refused.value))
    assert not jobs


WAYS: dict[str, Callable[..., object]] = {
    "enqueue": lambda task, connection, x: task.enqueue(connection, x),
    "enqueue_many": lambda task, connection, x: task.enqueue_many(connection, [{"x": Refund(1)}, {"x": x}]),
    "open_flow": lambda task, connection, x: task.open_flow(connection, x),
    "add_cron": lambda task, connection, x: task.add_cron("daily", "@daily", x),
}


@pytest.mark.parametrize("way", WAYS)
def test_each_way_to_enqueue_checks_before_it_stores(database: psycopg.Connection, queue: str, way: str) -> None:
    task, _ = taking(Refund, queue)
    with pytest.raises(TypeError, match="field `x` has the type PartialRefund"):
        WAYS[way](task, database, PartialRefund(7, 500))
    assert (value(database, "SELECT count(*) FROM queen.queues WHERE queue = %s", queue), task.schedules) == (0, [])
    WAYS[way](task, database, Refund(7))
    WAYS[way](taking(Refund, queue, convert=False)[0], database, PartialRefund(7, 500))


def test_a_job_without_converting_gets_plain_json() -> None:
    assert arrival(Price, {7: Decimal(5)}, convert=False) == {"7": "5"}


def test_a_schedule_does_not_fix_an_annotation_whose_class_comes_later(monkeypatch: pytest.MonkeyPatch) -> None:
    task, arrived = taking("Later | None")
    task.add_cron("daily", "@daily", None)
    monkeypatch.setitem(globals(), "Later", Refund)
    with capture() as jobs:
        task.enqueue(jobs.connection, Refund(7))
        jobs.run()
    assert arrived == [Refund(7)]


def test_a_programs_own_function_for_json_writes_only_what_the_library_cannot(
    database: psycopg.Connection, queue: str
) -> None:
    set_json_dumps(lambda value: json.dumps(value, default=str), database)
    for annotation, argument in [(Refund, Refund(7)), (str, PurePath("a")), (Any, [PurePath("a")])]:
        taking(annotation, queue)[0].enqueue(database, argument)
    stored = """SELECT json_agg(payload -> 'payload' -> 'x' ORDER BY "offset") FROM queen.messages(%s)"""
    assert value(database, stored, queue) == [{"order": 7}, "a", ["a"]]
    for annotation, argument in [(PurePath, PurePath("a")), (Any, [PurePath("a"), Refund(7)])]:
        with pytest.raises(TypeError, match="would arrive as str"):
            taking(annotation, queue)[0].enqueue(database, argument)


@dataclass
class Counted:
    """An event whose class says what some of its keys are."""

    counts: dict[int, Decimal]
    more: Any = None


def test_an_event_is_checked_only_for_its_keys() -> None:
    with capture() as jobs:
        for event in (
            Counted({7: Decimal(2)}, Decimal(5)),
            {"price": Price(5), "of": Box[dict[int, int]](content={7: 2})},
        ):
            publish(jobs.connection, "q", event)
        for event, problem in [
            ({"counts": {7: 2}}, r"field `event\[…\]` has a key of the type int"),
            (Counted({}, [{7: 2}]), r"field `event.more\[0\]` has a key of the type int"),
            (Box(content={7: 2}), "field `event.content` has a key of the type int"),
            (Counted({1: Decimal(1), "1": Decimal(2)}), "two keys with the same text"),
        ]:
            with pytest.raises(TypeError, match=problem):
                publish(jobs.connection, "q", event)
    assert len(jobs.events) == 2


async def test_a_result_is_checked_only_for_its_keys_and_fails_no_job(database: psycopg.Connection, queue: str) -> None:
    def typed() -> dict[int, Any]:
        return {7: Decimal(5)}

    tasks = [
        job(queue, keep_result=True)(typed),
        job(queue, name="plain", keep_result=True, convert=False)(lambda: {7: 2}),
        job(queue, name="untyped", keep_result=True)(lambda: {7: 2}),
    ]
    ids = [task.enqueue(database) for task in tasks]
    await drain(database, Worker(*tasks))
    results = [task.result(database, job_id) for task, job_id in zip(tasks, ids, strict=True)]
    assert [result.outcome for result in results] == ["completed"] * 3
    assert [result.value for result in results if result.has_value] == [{7: "5"}, {"7": 2}]
    assert "field `result` has a key of the type int" in results[2].result_error
