"""Converts the JSON of a job's arguments by their annotations, and checks it.

An error ends up in the log and in the dead letter, so it names the field and the type, but no value and no key.
"""

import dataclasses
import inspect
import json
import re
import sys
from collections import abc
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cached_property
from types import NoneType, SimpleNamespace, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from .._common.log import logger, warn_once
from .encode import class_type_of, encode
from .number_texts import NumberTexts
from .pydantic import is_table, with_decimal_texts
from .records import fields_of, is_typed_dict, with_type_arguments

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
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    frozenset: frozenset,
    tuple: tuple,
}


class _MisfitError(ValueError):
    """Its text has no value of the payload."""


class Parameters:
    """The parameters of a job's function."""

    def __init__(self, function: abc.Callable[..., object]) -> None:
        self._function = function
        if sys.version_info >= (3, 14):
            from annotationlib import Format

            # An annotation may name a class that is defined later, or imported only for type checkers.
            self.signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
        else:
            self.signature = inspect.signature(function)

    @cached_property
    def _annotations(self) -> dict[str, Any]:
        names = getattr(inspect.unwrap(self._function), "__globals__", {})
        owner = getattr(self._function, "__qualname__", "a job")
        return {name: _resolve(p.annotation, names, name, owner) for name, p in self.signature.parameters.items()}

    def convert(self, name: str, value: Any) -> Any:
        """Return an argument as the type of its parameter. Raise `ValueError` if it does not fit."""
        parameter = self.signature.parameters[name]
        annotation = self._annotations[name]
        if parameter.kind is parameter.VAR_POSITIONAL:
            return tuple(_convert(element, annotation, name) for element in value)
        if parameter.kind is parameter.VAR_KEYWORD:
            return {key: _convert(member, annotation, name) for key, member in value.items()}
        return None if value is None and parameter.default is None else _convert(value, annotation, name)

    @cached_property
    def _result_annotation(self) -> Any:
        names = getattr(inspect.unwrap(self._function), "__globals__", {})
        owner = getattr(self._function, "__qualname__", "a job")
        annotation = _resolve(self.signature.return_annotation, names, "result", owner)
        return get_args(annotation)[-1] if get_origin(annotation) in (abc.Awaitable, abc.Coroutine) else annotation

    def convert_result(self, value: Any) -> Any:
        """Return a result as the type that the function returns. Raise `ValueError` if it does not fit."""
        return _convert(value, self._result_annotation, "result")

    def warn_of_misfits(self, job: str, arguments: abc.Mapping[str, Any]) -> None:
        """Warn a producer of plain values that `convert` will refuse. It runs no validator of the program."""
        for name, value in arguments.items():
            annotation = self._annotations[name]
            choices = get_args(annotation) if get_origin(annotation) in (Union, UnionType) else (annotation,)
            is_plain = all(isinstance(choice, type) and choice in _SCALARS for choice in choices)
            if is_plain and type(value) in (str, int, float, bool) and type(value) not in choices:
                try:
                    self.convert(name, value)
                except _MisfitError as error:
                    warn_once("a worker with this code will refuse the job `%s`: %s", job, str(error))


def _resolve(annotation: object, names: dict[str, Any], name: str, owner: str) -> Any:
    """Evaluate an annotation that is or contains a text."""
    try:
        return get_type_hints(SimpleNamespace(__annotations__={name: annotation}), names, include_extras=True)[name]
    except Exception as error:
        logger.warning("`%s` of %s is not converted, because its annotation cannot be read: %s", name, owner, error)
        return Any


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
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if _belongs_to_pydantic(annotation):
        return _validate(value, annotation, path)
    if kind is Annotated:
        return _convert(value, arguments[0], path)
    if kind in (Union, UnionType):
        return _convert_union(value, arguments, path)
    if kind is Literal:
        return next(choice for choice in arguments if (choice.value if isinstance(choice, Enum) else choice) == value)
    if not isinstance(kind, type):
        # A `NewType`, or the alias of a `type` statement.
        meant = getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None)
        return _convert(value, meant, path) if meant else value
    if kind in _SCALARS:
        sources, make = _SCALARS[kind]
        return make(_expect(value, *sources))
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
    if kind in (dict, abc.Mapping, abc.MutableMapping):
        keys, members = arguments or (Any, Any)
        items = _expect(value, dict).items()
        return {_convert_key(key, keys, path): _convert(member, members, f"{path}[…]") for key, member in items}
    return value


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
        annotation = with_type_arguments(declared, record, name)
        if name in value:
            is_default = value[name] is None and getattr(kind, name, ...) is None
            members[name] = None if is_default else _convert(value[name], annotation, f"{path}.{name}")
        elif is_required:
            raise _MisfitError(f"missing field `{path}.{name}`")
    return kind(**members)


def _belongs_to_pydantic(annotation: Any) -> bool:
    if "pydantic" not in sys.modules:
        return False
    if get_origin(annotation) is Annotated:
        return any(
            type(rule).__module__.startswith(("pydantic", "annotated_types")) for rule in get_args(annotation)[1:]
        )
    return hasattr(annotation, "__get_pydantic_core_schema__") or hasattr(annotation, "__pydantic_validator__")


def _validate(value: Any, annotation: Any, path: str) -> Any:
    from pydantic import TypeAdapter, ValidationError

    exact = with_decimal_texts(value, annotation, _number_texts.get())
    try:
        if is_table(annotation):
            return annotation.model_validate(exact)
        # From JSON, because a strict model accepts a text for a UUID or a time only there.
        return TypeAdapter(annotation).validate_json(json.dumps(exact), by_alias=True, by_name=True)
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
