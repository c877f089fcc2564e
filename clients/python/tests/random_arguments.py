"""Makes random annotations with a value for each, and knows by construction what the function must get."""

import collections
import dataclasses
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from random import Random
from typing import Any, Literal, NamedTuple
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
from typing_extensions import TypedDict

BERLIN = ZoneInfo("Europe/Berlin")
Color = Enum("Color", {"RED": "red", "BLUE": 2})
Size = StrEnum("Size", ["SMALL", "LARGE"])
Level = IntEnum("Level", ["LOW", "HIGH"])


class Money(Decimal):
    """A subclass of a scalar."""


@dataclass(frozen=True)
class Refund:
    """An ordinary dataclass."""

    order: int


@dataclass(frozen=True)
class PartialRefund(Refund):
    """Has a field that its base class lacks."""

    cents: int


@dataclass(eq=False)
class Price:
    """Its constructor changes a finished value."""

    cents: int

    def __post_init__(self) -> None:
        self.cents *= 100


@dataclass
class Request:
    """Its constructor makes a new key each time."""

    key: UUID = field(init=False, compare=False, default_factory=uuid4)


class Comment(pydantic.BaseModel):
    """Its validator changes a finished value."""

    text: str

    @pydantic.field_validator("text")
    @classmethod
    def _escape(cls, text: str) -> str:
        return text.replace("&", "&amp;")


class SignedComment(Comment):
    """Has a field that its base class lacks."""

    author: str


@dataclass
class Sample:
    """A value, and what must arrive unless `enqueue` refuses it. It must not refuse an ordinary one."""

    value: Any
    expected: Any
    is_ordinary: bool = True


@dataclass
class Kind:
    """An annotation, and what makes its values."""

    annotation: Any
    sample: Callable[[], Sample]


SCALARS: dict[Any, list[Any]] = {
    int: [0, -7, 2**53 + 1, 10**30],
    float: [0.1, 2.0, -1.5e-9, 6.022e23, 5e-324],
    bool: [True, False],
    str: ["", "7", "red", "2030-01-31", "Zoë 😀", 'a"\\ NaN 1e+5'],
    bytes: [b"ab", "é".encode()],
    UUID: [UUID(int=7), UUID(int=2**127)],
    Decimal: [Decimal(5), Decimal("0.10"), Decimal("0.12345678901234567890123"), Decimal("1E+30")],
    date: [date(2030, 1, 31), date.min],
    datetime: [
        datetime(2030, 1, 31, 12, 0, 0, 123456),
        datetime(2030, 1, 31, tzinfo=UTC),
        datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=BERLIN),
    ],
    time: [time(9, 30), time(9, tzinfo=timezone(timedelta(hours=2)))],
    timedelta: [timedelta(hours=1), timedelta(days=-3, microseconds=5)],
    Color: list(Color),
    Size: list(Size),
    Level: list(Level),
    Literal["a", 3]: ["a", 3],
    Refund: [Refund(7), Refund(8)],
}
KEYS = (str, int, UUID, date, Size, Level)

OTHER_FORMS = [
    (float, 3, 3.0),
    (int, Level.HIGH, 2),
    (str, Size.SMALL, "small"),
    (str, UUID(int=7), str(UUID(int=7))),
    (UUID, str(UUID(int=7)), UUID(int=7)),
    (Decimal, "0.10", Decimal("0.10")),
    (Decimal, 5, Decimal(5)),
    (date, "2030-01-31", date(2030, 1, 31)),
    (Color, "red", Color.RED),
    (Sequence[int], (1, 2), [1, 2]),
    (set[int], [1, 2, 1], {1, 2}),
    (Mapping[str, int], collections.Counter("aab"), {"a": 2, "b": 1}),
    (Refund, {"order": 7}, Refund(7)),
    (Price, {"cents": 5}, Price(5)),
    (Comment, {"text": "a & b"}, Comment(text="a & b")),
    (dict[str, int], Refund(7), {"order": 7}),
    (Any, {"bb": [1, None, 2.0], "a": {}}, {"bb": [1, None, 2.0], "a": {}}),
    (Any, (UUID(int=7), date.min, Color.RED, Refund(7)), [str(UUID(int=7)), "0001-01-01", "red", {"order": 7}]),
    (dict, {"within": timedelta(hours=1)}, {"within": 3600.0}),
]
"""Annotations that ask for another type than the value has, and what they make of it."""

HAZARDS = [
    (Price, Price(5)),
    (Request, Request()),
    (Comment, Comment(text="salt & pepper")),
    (Comment, SignedComment(text="", author="Ada")),
    (Refund, PartialRefund(7, 500)),
    (Refund, {"order": 7, "cents": 500}),
    (time, time(9, tzinfo=BERLIN)),
    (date, datetime(2030, 1, 31, 12)),
    (datetime, date(2030, 1, 31)),
    (str, None),
    (str, 5),
    (int, "five"),
    (int, 1.5),
    (float, 2**53 + 1),
    (float, float("nan")),
    (Decimal, Decimal("NaN")),
    (timedelta, timedelta(days=999_999, microseconds=1)),
    (dict, {7: 2}),
    (dict[str, int], {7: 2}),
    (dict[int | str, str], {1: "a", "1": "b"}),
    (Any, Decimal(5)),
    (Any, [{"price": Decimal(5)}]),
    (Any, {None: 1}),
    (Any, bytearray(b"ab")),
    (tuple[int, int], (1, 2, 3)),
    (collections.deque[int], collections.deque([1], maxlen=3)),
    (collections.defaultdict[str, int], collections.defaultdict(lambda: 1)),
]
"""Values that JSON or a constructor is likely to change."""


class Generator:
    """`is_exact` leaves out the values whose annotation asks for another type."""

    def __init__(self, random: Random) -> None:
        self._random = random

    def kind(self, depth: int, *, is_exact: bool = False, in_model: bool = False) -> Kind:
        """Return a kind with at most so many levels."""
        choose = self._random.choice
        if depth == 0 or self._random.random() < 0.15:
            share = self._random.random()
            if share < 0.15 and not is_exact:
                annotation, value = choose(HAZARDS)
                return Kind(annotation, lambda: Sample(value, value, is_ordinary=False))
            if share < 0.3 and not is_exact and not in_model:
                annotation, given, expected = choose(OTHER_FORMS)
                return Kind(annotation, lambda: Sample(given, expected))
            if share < 0.35 and not in_model:
                annotation, whole = choose([(bytearray, bytearray(b"a\xff")), (Money, Money("1.50"))])
                return Kind(annotation, lambda: Sample(whole, whole))
            return self._scalar(choose(list(SCALARS)))

        def inner(*, is_exact: bool = is_exact, in_model: bool = in_model) -> Kind:
            return self.kind(depth - 1, is_exact=is_exact, in_model=in_model)

        make = choose([self._sequence, self._set, self._mapping, self._record, self._record, self._union])
        return make(inner, in_model)

    def _scalar(self, annotation: Any) -> Kind:
        return Kind(annotation, lambda: Sample(*[self._random.choice(SCALARS[annotation])] * 2))

    def _some(self, kind: Kind) -> list[Kind]:
        return [kind] * self._random.randrange(4)

    def _sequence(self, inner: Callable[..., Kind], in_model: bool) -> Kind:
        first, second = inner(), inner()
        shape = self._random.choice([list, tuple, collections.deque, "pair"])
        if shape == "pair":
            return Kind(tuple[first.annotation, second.annotation], lambda: _built(tuple, [first, second]))
        annotation = tuple[first.annotation, ...] if shape is tuple else shape[first.annotation]
        return Kind(annotation, lambda: _built(shape, self._some(first)))

    def _set(self, inner: Callable[..., Kind], in_model: bool) -> Kind:
        shape, element = self._random.choice([set, frozenset]), self._scalar(self._random.choice([*KEYS, Refund]))
        return Kind(shape[element.annotation], lambda: _built(shape, self._some(element)))

    def _mapping(self, inner: Callable[..., Kind], in_model: bool) -> Kind:
        key = self._random.choice(KEYS)
        shapes = [dict] if in_model else [dict, collections.OrderedDict, collections.ChainMap, "counter", "default"]
        shape, member = self._random.choice(shapes), inner()
        if shape == "counter":
            annotation, shape, member = collections.Counter[key], collections.Counter, self._scalar(int)
        elif shape == "default":
            member = self._scalar(self._random.choice([int, str, Decimal]))
            annotation = collections.defaultdict[key, member.annotation]

            def shape(members: dict[Any, Any]) -> Any:
                return collections.defaultdict(member.annotation, members)
        else:
            annotation = shape[key, member.annotation]

        def sample() -> Sample:
            keys = self._random.sample(SCALARS[key], self._random.randrange(3))
            built = _built(lambda members: shape(dict(zip(keys, members, strict=True))), [member] * len(keys))
            may_be_reordered = shape is collections.OrderedDict and len(keys) > 1
            return dataclasses.replace(built, is_ordinary=False) if may_be_reordered else built

        return Kind(annotation, sample)

    def _record(self, inner: Callable[..., Kind], in_model: bool) -> Kind:
        shape = self._random.choice(["dataclass", "without eq", "model", "model", "named tuple", "typed dict"])
        fields = {name: inner(in_model=in_model or shape == "model") for name in ("zz", "a")}
        annotations = {name: kind.annotation for name, kind in fields.items()}
        if shape == "model":
            made = pydantic.create_model("Model", **{name: (one, ...) for name, one in annotations.items()})
        elif shape == "named tuple":
            made = NamedTuple("Row", annotations.items())
        elif shape == "typed dict":
            made = TypedDict("Typed", annotations)
        else:
            made = dataclasses.make_dataclass("Record", annotations.items(), eq=shape == "dataclass")
        build = getattr(made, "model_construct", made)
        return Kind(made, lambda: _built(lambda values: build(zz=values[0], a=values[1]), list(fields.values())))

    def _union(self, inner: Callable[..., Kind], in_model: bool) -> Kind:
        if self._random.random() < 0.4:
            only = inner()
            return Kind(only.annotation | None, lambda: self._random.choice([only.sample(), Sample(None, None)]))
        first, second = inner(is_exact=True), inner(is_exact=True)

        def sample() -> Sample:
            # JSON may not say which of the two it is.
            return dataclasses.replace(self._random.choice([first, second]).sample(), is_ordinary=False)

        return Kind(first.annotation | second.annotation, sample)


def _built(build: Callable[[list[Any]], Any], kinds: list[Kind]) -> Sample:
    parts = [kind.sample() for kind in kinds]
    value, expected = build([part.value for part in parts]), build([part.expected for part in parts])
    return Sample(value, expected, all(part.is_ordinary for part in parts))


def snapshot(value: Any) -> Any:
    """Return nested lists and texts that are equal only for values with the same types and content."""
    if isinstance(value, datetime) and value.tzinfo:
        return ["instant", value.astimezone(UTC).isoformat()]
    if isinstance(value, time):
        return ["time", value.isoformat(), value.tzinfo is None]
    if dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel):
        names = getattr(value, "__dataclass_fields__", None) or vars(value)
        content = snapshot({name: getattr(value, name) for name in names})
    elif isinstance(value, Mapping):
        content = [[snapshot(key), snapshot(member)] for key, member in value.items()]
        content = content if isinstance(value, collections.OrderedDict) else sorted(content, key=repr)
    elif isinstance(value, set | frozenset):
        content = sorted(map(snapshot, value), key=repr)
    elif isinstance(value, list | tuple | collections.deque):
        content = [*map(snapshot, value), getattr(value, "maxlen", None)]
    else:
        content = repr(value)
    default = value.default_factory() if isinstance(value, collections.defaultdict) else None
    return [type(value), id(type(value)), content, repr(default)]
