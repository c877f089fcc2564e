"""Compares the value that a producer has passed with the one that a worker would make of its JSON.

They must have the same type, too, unless the annotation asks for another: an `int` may arrive as a `float`, and a dict
as a dataclass. `==` cannot decide that, and a class may have none. No error quotes a value or a key.
"""

from collections import OrderedDict, defaultdict, deque
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import chain
from typing import Any, NoReturn
from uuid import UUID

from .declared import ANY, Declared, is_subclass
from .encode import JSON_SCALARS, encode
from .pydantic import class_sees_input, input_names
from .records import is_record, members_of

_JSON = JSON_SCALARS | {list, dict}
_SIMPLE = JSON_SCALARS | {bytes, UUID, date, timedelta}
"""The types for which `==` says all."""
_NUMBERS = (int, float, Decimal)


class DifferenceError(Exception):
    """Its text names the field, and the way out."""


def compare(sent: object, arrived: object, declared: Declared, path: str) -> None:
    """Raise `DifferenceError` unless what has arrived is what was sent."""
    _Comparison().values(sent, arrived, declared, path, may_change=False)


def refuse_key(key: object, declared: Declared, path: str) -> None:
    """Raise `DifferenceError` for a key that is not text, unless its annotation restores it."""
    is_meant_as_text = declared.classes == (str,) and isinstance(key, int | float | None)
    if not isinstance(key, str) and (declared.is_open or is_meant_as_text):
        raise DifferenceError(
            f"field `{path}` has a key of the type {_name(key)}, which would arrive as text; use text keys, or an "
            f"annotation such as dict[{_name(key)}, …]"
        )


class _Comparison:
    """`may_change` is true where a validator or a constructor sees a value for the first time, and so may change it."""

    def __init__(self) -> None:
        self._around: set[tuple[int, int]] = set()
        """The pairs of records around the current place. A constructor can give their fields cycles."""

    def values(self, sent: Any, arrived: Any, declared: Declared, path: str, *, may_change: bool) -> None:
        if sent is arrived or _is_same(sent, arrived):
            return
        kind, new_kind = type(sent), type(arrived)
        may_change = may_change or (declared.has_rules and not self._around)
        if may_change and (kind in JSON_SCALARS or (isinstance(sent, str) and not isinstance(sent, Enum))):
            return
        if isinstance(sent, time) and sent.tzinfo is not None and sent.utcoffset() is None:
            raise DifferenceError(f"field `{path}` would lose its time zone; pass the name of the zone beside the time")
        may_change_type = may_change and kind in _JSON and not is_record(new_kind)
        if kind is not new_kind and _origin(kind) is not _origin(new_kind) and not may_change_type:
            _check_new_type(sent, arrived, declared, path)
        if is_record(kind):
            self._record(sent, arrived, declared, path)
        elif is_record(new_kind):
            self._input_of_record(sent, arrived, declared, path)
        elif isinstance(sent, Mapping) and isinstance(arrived, Mapping):
            self._mapping(sent, arrived, declared, path, may_change=may_change)
        elif _is_collection(sent) and _is_collection(arrived):
            self._collection(sent, arrived, declared, path, may_change=may_change)
        elif isinstance(sent, Enum) and not isinstance(arrived, Enum):
            self.values(sent.value, arrived, declared, path, may_change=may_change)
        elif _are_comparable(sent, arrived):
            if _is_equal(sent, arrived):
                return
            if kind is not new_kind:
                _refuse_type(sent, arrived, path)
            if not may_change:
                _refuse_value(path)
        elif not _is_other_form(sent, arrived, declared):
            _refuse_type(sent, arrived, path)

    def _record(self, sent: Any, arrived: Any, declared: Declared, path: str) -> None:
        kind, pair = type(arrived), (id(sent), id(arrived))
        if pair in self._around:
            return
        self._around.add(pair)
        try:
            if not is_record(kind):
                self.values(_dumped(sent), arrived, declared, path, may_change=False)
                return
            if type(sent) is not kind and _origin(type(sent)) is not _origin(kind):
                _refuse_type(sent, arrived, path)
            members, new_members = members_of(sent), members_of(arrived)
            for name in members.keys() ^ new_members.keys():
                _refuse_value(f"{path}.{name}")
            for name, member in members.items():
                if not _is_same(member, new := new_members[name]):
                    self.values(member, new, declared.field(kind, name), f"{path}.{name}", may_change=False)
            if extra := getattr(sent, "__pydantic_extra__", None):
                self.values(extra, arrived.__pydantic_extra__, ANY, path, may_change=False)
        finally:
            self._around.remove(pair)

    def _input_of_record(self, sent: Any, arrived: Any, declared: Declared, path: str) -> None:
        """Check that a class has taken all the members from which it was built."""
        kind, members = type(arrived), members_of(arrived)
        if getattr(kind, "__pydantic_root_model__", False):
            self.values(sent, arrived.root, declared.field(kind, "root"), path, may_change=True)
        elif class_sees_input(kind):
            return
        elif not isinstance(sent, Mapping):
            _refuse_type(sent, arrived, path)
        else:
            names, extra = input_names(kind), getattr(arrived, "__pydantic_extra__", None) or {}
            for key, member in sent.items():
                if name := names.get(key):
                    self.values(
                        member, members.get(name), declared.field(kind, name), f"{path}.{name}", may_change=True
                    )
                elif key in extra:
                    self.values(member, extra[key], ANY, f"{path}[…]", may_change=True)
                elif key not in names and member is not None and member != getattr(arrived, str(key), None):
                    raise DifferenceError(
                        f"field `{path}` has a member that {_name(arrived)} lacks, and would arrive without it; add "
                        "the field to the class, or leave the member out"
                    )

    def _mapping(self, sent: Any, arrived: Any, declared: Declared, path: str, *, may_change: bool) -> None:
        kind = type(arrived)
        keys, new_keys = declared.key(kind), {key: key for key in arrived}
        for key in sent:
            refuse_key(key, keys, path)
        if len(sent) != len(arrived):
            if not may_change:
                _refuse_value(path)
            return
        for (key, member), key_in_place in zip(sent.items(), arrived, strict=True):
            new_key = new_keys.get(key, key_in_place)
            if isinstance(arrived, OrderedDict) and new_key is not key_in_place and not may_change:
                raise DifferenceError(f"field `{path}` would arrive in another order; use a list of pairs")
            self.values(key, new_key, keys, f"{path}[…]", may_change=may_change)
            place = f"{path}.{key}" if key in declared.member_names else f"{path}[…]"
            self.values(member, arrived[new_key], declared.member(kind, key), place, may_change=may_change)
        if isinstance(sent, defaultdict) and isinstance(arrived, defaultdict):
            self._defaults(sent.default_factory, arrived.default_factory, declared.member(kind), path)

    def _defaults(self, make: Any, new_make: Any, declared: Declared, path: str) -> None:
        if make is new_make:
            return
        with suppress(DifferenceError, TypeError):
            self.values(make(), new_make(), declared, path, may_change=False)
            return
        raise DifferenceError(
            f"field `{path}` would arrive with another default_factory; annotate its members with the type whose "
            "empty value is the default, or annotate it as a dict"
        )

    def _collection(self, sent: Any, arrived: Any, declared: Declared, path: str, *, may_change: bool) -> None:
        kind = type(arrived)
        if isinstance(arrived, Set):
            self._set(sent, arrived, declared.element(kind), f"{path}[…]", may_change=may_change)
        elif isinstance(sent, deque) and isinstance(arrived, deque) and sent.maxlen != arrived.maxlen:
            raise DifferenceError(f"field `{path}` would lose its maxlen; pass that as an argument of its own")
        elif len(sent) == len(arrived):
            for index, pair in enumerate(zip(sent, arrived, strict=True)):
                self.values(*pair, declared.element(kind, index), f"{path}[{index}]", may_change=may_change)
        elif not may_change:
            _refuse_value(path)

    def _set(self, sent: Any, arrived: Set[Any], declared: Declared, path: str, *, may_change: bool) -> None:
        # An element has the JSON of its counterpart, unless a conversion has changed that. Only then is it searched.
        by_json = {_json_of(element): [element] for element in arrived}
        for element in sent:
            difference = None
            for candidate in chain(by_json.get(_json_of(element), ()), arrived):
                try:
                    self.values(element, candidate, declared, path, may_change=may_change)
                    break
                except DifferenceError as error:
                    difference = difference or error
            else:
                if difference:
                    raise difference


def _is_same(sent: Any, arrived: Any) -> bool:
    """Answer quickly for the most common values. False says nothing."""
    kind = type(sent)
    if kind is not type(arrived):
        return False
    if kind is list:
        return len(sent) == len(arrived) and all(map(_is_same, sent, arrived))
    return bool(sent == arrived) if kind in _SIMPLE else kind is Decimal and str(sent) == str(arrived)


def _json_of(value: object) -> str | None:
    with suppress(TypeError, ValueError):
        return encode(value)
    return None


def _check_new_type(sent: Any, arrived: Any, declared: Declared, path: str) -> None:
    """Refuse a change of the type, unless the annotation asks for the new one and not for the old."""
    named = [kind for kind in declared.classes if is_subclass(type(sent), kind)]
    if type(sent) in named or any(not is_subclass(type(arrived), kind) for kind in named):
        _refuse_type(sent, arrived, path)
    if declared.is_open:
        if isinstance(sent, Decimal | bytearray | memoryview):
            _refuse_type(sent, arrived, path)
    elif not declared.has_rules and not any(is_subclass(type(arrived), kind) for kind in declared.classes):
        _refuse_type(sent, arrived, path)


def _are_comparable(sent: object, arrived: object) -> bool:
    are_numbers = isinstance(sent, _NUMBERS) and isinstance(arrived, _NUMBERS)
    return are_numbers or isinstance(sent, type(arrived)) or isinstance(arrived, type(sent))


def _is_other_form(sent: Any, arrived: Any, declared: Declared) -> bool:
    """Return whether a single value is the JSON of the other, such as a UUID and its text."""
    if isinstance(sent, Mapping | Enum) or _is_collection(sent):
        # JSON has no tuple, but an enum can have one as its value.
        return isinstance(arrived, Enum) and not isinstance(sent, Enum)
    if isinstance(sent, str | int | float | None):
        return type(arrived) not in _JSON
    if isinstance(arrived, Enum):
        return _is_equal(sent, arrived.value)
    return isinstance(arrived, str) or declared.is_open


def _is_equal(sent: Any, arrived: Any) -> bool:
    if isinstance(sent, datetime) and isinstance(arrived, datetime):
        # `==` is false between zones in the hour that the clocks repeat.
        return (sent.utcoffset() is None) == (arrived.utcoffset() is None) and sent - arrived == timedelta(0)
    if isinstance(sent, Decimal) or isinstance(arrived, Decimal):
        sent, arrived = (Decimal(str(one) if isinstance(one, float) else one) for one in (sent, arrived))
        return bool(sent.is_nan() == arrived.is_nan() and (sent.is_nan() or sent == arrived))
    if isinstance(sent, Enum) or type(sent).__eq__ is not object.__eq__:  # type: ignore[comparison-overlap]
        # An array has no truth value.
        with suppress(TypeError, ValueError):
            return bool(sent == arrived or (sent != sent and arrived != arrived))
    try:
        return encode(sent) == encode(arrived)
    except (TypeError, ValueError):
        # This is no data, but a lock or a client that a constructor has made.
        return True


def _dumped(record: Any) -> Any:
    """Return what `encode` writes of a record."""
    if hasattr(type(record), "model_dump"):
        return record.model_dump(by_alias=False, round_trip=True)
    return {name: member for name, member in members_of(record).items() if record.__dataclass_fields__[name].init}


def _origin(kind: type) -> type:
    """Return `Envelope` for pydantic's class `Envelope[Order]`."""
    generic = getattr(kind, "__pydantic_generic_metadata__", None)
    return (generic and generic["origin"]) or kind


def _is_collection(value: object) -> bool:
    return isinstance(value, Sequence | Set) and not isinstance(value, str | bytes | Enum)


def _name(value: object) -> str:
    return type(value).__name__


def _refuse_value(path: str) -> NoReturn:
    raise DifferenceError(
        f"field `{path}` would arrive with another value; a worker builds each object again from its stored fields, so "
        "store all fields, and let constructors and validators leave a finished value as it is"
    )


def _refuse_type(sent: object, arrived: object, path: str) -> NoReturn:
    raise DifferenceError(
        f"field `{path}` has the type {_name(sent)}, but would arrive as {_name(arrived)}; annotate it with a type "
        f"that a worker can read and tell from the others, such as {_name(sent)} alone, or convert the value first"
    )
