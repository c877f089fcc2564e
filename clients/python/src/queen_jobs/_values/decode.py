"""Converts the JSON of a job's arguments by their annotations, and checks it.

An error ends up in the log and in the dead letter, so it names the field and the type, but no value and no key.
"""

import dataclasses
import inspect
import json
import re
import sys
from collections import ChainMap, Counter, OrderedDict, UserDict, UserList, abc, defaultdict, deque
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from types import MappingProxyType, NoneType, SimpleNamespace, UnionType
from typing import Annotated, Any, Literal, Union, cast, get_args, get_origin, get_type_hints
from uuid import UUID

from .._common.log import logger, printable
from .declared import DICTS, LISTS, Declared
from .encode import class_type_of, encode
from .number_texts import NumberTexts
from .pydantic import adapter_for, belongs_to_pydantic, forget_fields, is_table, meant_by, with_decimal_texts
from .records import Unreadable, fields_of, is_typed_dict, with_type_arguments

_NUMBER = r"(\d+(?:\.\d+)?)"
_ISO_DURATION = re.compile(
    rf"([-+]?)P(?=.)(?:{_NUMBER}Y)?(?:{_NUMBER}W)?(?:{_NUMBER}D)?"
    rf"(?:T(?=.)(?:{_NUMBER}H)?(?:{_NUMBER}M)?(?:{_NUMBER}S)?)?"
)
_DURATION_UNITS = (365 * 86_400, 7 * 86_400, 86_400, 3600, 60, 1)
"""In seconds. pydantic writes 365 days as a year. A month has no fixed length."""

_NO_TEXTS = NumberTexts()
_number_texts: ContextVar[NumberTexts] = ContextVar("queen_jobs.number_texts", default=_NO_TEXTS)


@contextmanager
def converting(number_texts: NumberTexts) -> abc.Iterator[None]:
    """Give the conversions in this block the digits of their payload."""
    token = _number_texts.set(number_texts)
    try:
        yield
    finally:
        _number_texts.reset(token)


def _duration(value: str | float) -> timedelta:
    if not isinstance(value, str):
        return timedelta(seconds=value)
    sign, *amounts = _expect(_ISO_DURATION.fullmatch(value), re.Match).groups("0")
    parts = (timedelta(seconds=unit) * float(amount) for unit, amount in zip(_DURATION_UNITS, amounts, strict=True))
    return sum(parts, timedelta()) * (-1 if sign == "-" else 1)


_SCALARS: dict[type, tuple[tuple[type, ...], abc.Callable[[Any], object]]] = {
    NoneType: ((NoneType,), lambda _: None),
    bool: ((bool,), bool),
    int: ((int, float), lambda value: int(value) if value == int(value) else _expect(value, int)),
    float: ((int, float), float),
    str: ((str,), str),
    bytes: ((str,), str.encode),
    UUID: ((str,), UUID),
    Decimal: ((str, int, float), lambda value: Decimal(_number_texts.get().take(value))),
    datetime: ((str,), datetime.fromisoformat),
    date: ((str,), date.fromisoformat),
    time: ((str,), time.fromisoformat),
    timedelta: ((int, float, str), _duration),
}
"""For each type, the types of JSON from which it is made, and how."""

_COLLECTIONS: dict[type, type] = {
    **dict.fromkeys(LISTS, list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    **{kind: kind for kind in (frozenset, tuple, deque, bytearray, UserList)},
}

_MAPPINGS: dict[type, type] = {
    **dict.fromkeys(DICTS, dict),
    **{kind: kind for kind in (OrderedDict, defaultdict, Counter, ChainMap, UserDict, MappingProxyType)},
}


class _MisfitError(ValueError):
    """Its text has no value of the payload."""


class Parameters:
    """The parameters of a job's function."""

    def __init__(self, function: abc.Callable[..., object]) -> None:
        self._function = function
        self._declared: dict[str, Declared] = {}
        if sys.version_info >= (3, 14):
            from annotationlib import Format

            # An annotation may name a class that is defined later, or imported only for type checkers.
            self.signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
        else:
            self.signature = inspect.signature(function)

    def declared(self, name: str) -> Declared:
        """Return the annotation of a parameter, or of the result for the name `return`."""
        if (found := self._declared.get(name)) is None:
            found = self._declared[name] = Declared(self._read(name))
        return found

    def forget_annotations(self) -> None:
        """Read the annotations again when they are next needed."""
        self._declared.clear()
        forget_fields()

    def _read(self, name: str) -> Any:
        names = getattr(inspect.unwrap(self._function), "__globals__", {})
        owner = getattr(self._function, "__qualname__", "a job")
        if name != "return":
            return _resolve(self.signature.parameters[name].annotation, names, name, owner)
        annotation = _resolve(self.signature.return_annotation, names, "result", owner)
        return get_args(annotation)[-1] if get_origin(annotation) in (abc.Awaitable, abc.Coroutine) else annotation

    def convert(self, name: str, value: Any) -> Any:
        """Return an argument as the type of its parameter. Raise `ValueError` if it does not fit."""
        kind = self.signature.parameters[name].kind
        if kind is inspect.Parameter.VAR_POSITIONAL:
            return tuple(self.convert_one(name, element) for element in value)
        if kind is inspect.Parameter.VAR_KEYWORD:
            return {key: self.convert_one(name, member) for key, member in value.items()}
        return self.convert_one(name, value)

    def convert_one(self, name: str, value: Any) -> Any:
        """Like `convert`, but for `*args` and `**kwargs`, take one of their values."""
        declared = self.declared(name)
        if declared.fits(value) or (value is None and self.signature.parameters[name].default is None):
            return value
        return _convert(value, declared.annotations[0], name)

    def convert_result(self, value: Any) -> Any:
        """Return a result as the type that the function returns. Raise `ValueError` if it does not fit."""
        return _convert(value, self.declared("return").annotations[0], "result")


def refuse_unknown(arguments: abc.Mapping[str, Any], known: abc.Container[str]) -> None:
    """Raise `ValueError` for an argument that the function would run without. Null counts as absent."""
    for name, value in arguments.items():
        if value is not None and name not in known:
            raise _MisfitError(f"unknown field `{printable(name[:255])}`")


def _resolve(annotation: object, names: dict[str, Any], name: str, owner: str) -> Any:
    """Evaluate an annotation that is or contains a text."""
    try:
        return get_type_hints(SimpleNamespace(__annotations__={name: annotation}), names, include_extras=True)[name]
    except Exception as error:
        logger.warning("`%s` of %s is not converted, because its annotation cannot be read: %s", name, owner, error)
        return Unreadable


def _convert(value: Any, annotation: Any, path: str) -> Any:
    try:
        return _convert_or_raise(value, annotation, path)
    except _MisfitError as error:
        problem = str(error)
    except Exception:
        kind = get_origin(annotation) or annotation
        name = annotation if kind in (Union, UnionType, Literal) else getattr(kind, "__name__", kind)
        problem = f"field `{path}` does not fit the type {name}"
    # Outside of `except`, so that the first error, which may quote the value, is not its context.
    raise _MisfitError(problem)


def _convert_or_raise(value: Any, annotation: Any, path: str) -> Any:
    if type(annotation) is type and annotation in _SCALARS:
        sources, make = _SCALARS[annotation]
        return make(_expect(value, *sources))
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if belongs_to_pydantic(annotation):
        return _validate(value, annotation, path)
    if kind is Annotated:
        return _convert(value, arguments[0], path)
    if kind in (Union, UnionType):
        return _convert_union(value, arguments, path)
    if kind is Literal:
        return next(choice for choice in arguments if (choice.value if isinstance(choice, Enum) else choice) == value)
    if not isinstance(kind, type):
        meant = meant_by(kind)
        return _convert(value, meant, path) if meant else value
    if issubclass(kind, Enum):
        return _convert_enum(value, kind)
    if dataclasses.is_dataclass(kind) or is_typed_dict(kind):
        return _convert_record(_expect(value, dict), annotation, path)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return _convert_record(dict(zip(kind._fields, _expect(value, list), strict=False)), annotation, path)
    if kind in _COLLECTIONS:
        elements = _expect(value, list)
        is_fixed = kind is tuple and arguments and arguments[-1] is not Ellipsis
        types = arguments if is_fixed else [arguments[0] if arguments else Any] * len(elements)
        pairs = enumerate(zip(elements, types, strict=True))
        return _COLLECTIONS[kind](_convert(element, of, f"{path}[{index}]") for index, (element, of) in pairs)
    if kind in _MAPPINGS:
        return _convert_mapping(value, kind, arguments, path)
    if base := next((base for base in (str, int, float, Decimal) if issubclass(kind, base)), None):
        return cast("Any", kind)(_convert_or_raise(value, base, path))
    return value


def _convert_mapping(value: Any, kind: type, arguments: tuple[Any, ...], path: str) -> Any:
    keys, members = (*arguments, Any, Any)[:2]
    place = f"{path}[…]"
    items = _expect(value, dict).items()
    converted = {_convert_key(key, keys, path): _convert(member, members, place) for key, member in items}
    return defaultdict(_default_factory(members), converted) if kind is defaultdict else _MAPPINGS[kind](converted)


def _default_factory(annotation: Any) -> abc.Callable[[], object] | None:
    """Return what makes the empty value of a type. JSON cannot carry the factory of a `defaultdict`."""
    kind = get_origin(annotation) or annotation
    if kind is defaultdict:
        return partial(_convert, {}, annotation, "")
    if kind in (bool, int, float, str, bytes, Decimal, timedelta):
        return cast("type", kind)
    return _COLLECTIONS.get(kind) or _MAPPINGS.get(kind)


def _expect(value: Any, *kinds: type) -> Any:
    if not isinstance(value, kinds):
        raise TypeError
    return value


def _convert_union(value: Any, choices: tuple[Any, ...], path: str) -> Any:
    if type(value) in choices:
        return value
    others = [choice for choice in choices if choice is not NoneType]
    if len(others) == 1:
        return _convert(value, others[0], path)
    if isinstance(value, dict):
        return _convert_to_one_class(value, others, path)
    # `datetime` would also accept a date.
    for choice in sorted(others, key=lambda choice: choice is datetime and date in others):
        with suppress(_MisfitError):
            return _convert(value, choice, path)
    raise TypeError


def _convert_to_one_class(value: dict[str, Any], choices: list[Any], path: str) -> Any:
    """Choose the class whose fields are closest to the members. JSON does not say which one was enqueued."""
    fitting = []
    for choice in choices:
        with suppress(_MisfitError):
            names = set(_field_names(choice))
            fitting.append(((len(value.keys() - names), len(names)), choice, _convert(value, choice, path)))
    closest = min(distance for distance, _, _ in fitting)
    (_, first, converted), *equals = (fit for fit in fitting if fit[0] == closest)
    for _, other, other_converted in equals:
        if type(other_converted) is not type(converted):
            raise _MisfitError(
                f"field `{path}` fits both {first.__name__} and {other.__name__}; give each a `Literal` field that "
                "tells them apart"
            )
    return converted


def _convert_enum(value: Any, kind: type[Enum]) -> Enum:
    with suppress(ValueError):
        return kind(value)
    # JSON has changed a value such as a tuple or a `Decimal`.
    return next(member for member in kind if json.loads(encode({"value": member}))["value"] == value)


def _convert_key(key: str, annotation: Any, path: str) -> Any:
    with suppress(_MisfitError):
        return _convert(key, annotation, f"{path}[…]")
    # JSON has turned a number into a text.
    return _convert(json.loads(key), annotation, f"{path}[…]")


def _field_names(kind: Any) -> abc.Iterable[str]:
    return getattr(kind, "model_fields", None) or (fields_of(kind) if isinstance(kind, type) else ())


def _convert_record(value: dict[str, Any], record: Any, path: str) -> Any:
    kind = get_origin(record) or record
    members = dict(value) if is_typed_dict(kind) else {}
    for name, (declared, is_required) in fields_of(kind).items():
        annotation = declared if type(declared) is type else with_type_arguments(declared, record, name)
        if name in value:
            is_default = value[name] is None and _default_of(kind, name) is None
            members[name] = None if is_default else _convert(value[name], annotation, f"{path}.{name}")
        elif is_required:
            raise _MisfitError(f"missing field `{path}.{name}`")
    return kind(**members)


def _default_of(record: type, name: str) -> object:
    field = getattr(record, "__dataclass_fields__", {}).get(name)
    return field.default if field else getattr(record, "_field_defaults", {}).get(name, ...)


def _validate(value: Any, annotation: Any, path: str) -> Any:
    from pydantic import ValidationError

    exact = with_decimal_texts(value, annotation, _number_texts.get())
    try:
        if is_table(annotation):
            return annotation.model_validate(exact)
        # From JSON, because a strict model accepts a text for a UUID or a time only there.
        return adapter_for(annotation).validate_json(json.dumps(exact), by_alias=True, by_name=True)
    except ValidationError as error:
        first = error.errors()[0]
    # `publish` writes the class attribute `type`, which is no field.
    is_type_refused = first["loc"] == ("type",) and first["type"] in ("extra_forbidden", "unexpected_keyword_argument")
    if is_type_refused and (own_type := class_type_of(annotation)) is not None and value.get("type") == own_type:
        return _validate({name: member for name, member in value.items() if name != "type"}, annotation, path)
    # The message can quote the value, and later parts of the location can be keys of the payload.
    location = [str(part) for part in first["loc"]]
    is_missing = first["type"] == "missing" and len(location) == 1
    if location and (is_missing or location[0] in _field_names(annotation)):
        path += f".{location[0]}"
    raise _MisfitError(f"field `{path}` does not fit: {first['type']}")
