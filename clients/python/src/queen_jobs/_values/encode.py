"""Writes the arguments of a job as JSON. The module `decode` reads them. No error quotes a value."""

import dataclasses
import json
import re
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import Any, TypeAlias
from uuid import UUID

from psycopg.abc import Dumper
from psycopg.types.json import Jsonb

from .._common.log import warn_once
from .event_types import type_in_http_header, type_of
from .records import dataclass_fields

_STRING = r'"[^"\\]*(?:\\.[^"\\]*)*"'
_STRING_OR_SPECIAL_NUMBER = re.compile(rf"{_STRING}|(NaN|Infinity|\d+(?:\.\d+)?e\+\d+)")
_ESCAPE = re.compile(r"\\ud[89ab]..\\ud[c-f]..|(\\u0000|\\ud[89a-f]..)|\\.")
_TEXT = frozenset((str,))
_dumps = json.JSONEncoder(check_circular=False).encode
"""`is_json` or `_plain` has met any cycle before."""

JSON_SCALARS = frozenset((str, int, float, bool, NoneType))

Encoder: TypeAlias = Callable[[object], str]


def is_json(value: Any) -> bool:
    """Return whether `json.loads` could have made this value. A subclass or a tuple does not count."""
    kind = type(value)
    if kind is dict:
        if not _TEXT.issuperset(map(type, value)):
            return False
        value = value.values()
    elif kind is not list:
        return kind in JSON_SCALARS
    return JSON_SCALARS.issuperset(map(type, value)) or all(map(is_json, value))


def encode(value: object, dumper: Dumper | None = None) -> str:
    """Return JSON that `jsonb` accepts. Raise `TypeError` or `ValueError` if there is none."""
    text = None
    if dumper is not None:
        with suppress(TypeError):
            text = bytes(dumper.dump(Jsonb(value)) or b"").decode()
    if text:
        return _for_jsonb(text)
    return dump(value if is_json(value) else _plain(value))


def dump(plain: object) -> str:
    """Do what `encode` does, for a value that has only the types of JSON."""
    return _for_jsonb(_dumps(plain))


def ordered_like_jsonb(members: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return the members of an object in the order that `jsonb` gives them."""
    return dict(sorted(members, key=lambda member: (len(member[0].encode()), member[0].encode())))


def _for_jsonb(text: str) -> str:
    if "\\u" in text and any(_ESCAPE.findall(text)):
        raise ValueError("PostgreSQL cannot store a text with the character NUL or with half of a surrogate pair")
    if "e+" in text or "NaN" in text or "Infinity" in text:
        text = _STRING_OR_SPECIAL_NUMBER.sub(_keep_float, text)
    return text


def encode_event(event: object, headers: Mapping[str, Any] | None = None) -> str:
    """Like `encode`, but other programs read an event, so it has all its fields, under the names that it chooses."""
    plain = _plain(event, is_event=True)
    if isinstance(plain, dict) and "type" not in plain and (class_type := class_type_of(type(event))) is not None:
        plain = _with_class_type(plain, class_type, type(event), dict(headers or {}))
    return dump(plain)


def class_type_of(kind: object) -> object:
    """Return the class attribute `type` as JSON has it, or `None`."""
    class_type = getattr(kind, "type", None)
    if isinstance(class_type, str | Enum):
        # The value of an enum can be anything.
        with suppress(TypeError, ValueError):
            return _plain(class_type)
    return None


def _with_class_type(plain: dict[str, Any], class_type: object, kind: type, headers: dict[str, Any]) -> dict[str, Any]:
    """Add the member `type`, unless the event has a type without it, and the member would do harm."""
    headers = {name: value.value if isinstance(value, Enum) else value for name, value in headers.items()}
    typed = {**plain, "type": class_type}
    other_type = type_of(plain, headers, [])
    if other_type and other_type != type_of(typed, headers, []):
        keeps_job_type = _sets_job_type(kind)
        warn_once(
            "the class %s has a class attribute `type` and a different `job_type`, and its events get their type from "
            "`%s`; to choose `type`, make it a field, and to choose `job_type`, remove or rename `type`",
            kind.__qualname__,
            "job_type" if keeps_job_type else "type",
        )
        return plain if keeps_job_type else typed
    config = getattr(kind, "model_config", None) or getattr(kind, "__pydantic_config__", None)
    forbids_extras = isinstance(config, dict) and config.get("extra") == "forbid"
    return plain if forbids_extras and (other_type or type_in_http_header(headers)) else typed


def _sets_job_type(kind: type) -> bool:
    """Whether the class itself gives `job_type` a value. One that only the caller gives is data."""
    model_fields = getattr(kind, "model_fields", None) or getattr(kind, "__pydantic_fields__", {})
    for name, field in model_fields.items():
        if "job_type" in (name, field.serialization_alias):
            return not field.is_required() and bool(field.default_factory or field.default)
    if field := getattr(kind, "__dataclass_fields__", {}).get("job_type"):
        is_computed = not field.init or field.default_factory is not dataclasses.MISSING
        return is_computed or field.default not in (dataclasses.MISSING, None, "")
    # A computed field of pydantic is a property.
    return hasattr(kind, "job_type")


def _warn_of_aliases(value: Any, dumped: Any) -> None:
    """Warn of the pydantic models in a value whose aliases other services may expect.

    It follows only what was dumped, because the rest can have cycles, as the relationships of SQLModel do.
    """
    if isinstance(dumped, dict | list | tuple) and getattr(type(value), "__pydantic_root_model__", False):
        _warn_of_aliases(value.root, dumped)
    elif isinstance(dumped, list | tuple) and isinstance(value, list | tuple):
        for pair in zip(value, dumped, strict=False):
            _warn_of_aliases(*pair)
    elif isinstance(dumped, dict) and isinstance(value, dict):
        for name, member in dumped.items():
            _warn_of_aliases(value.get(name), member)
    elif isinstance(dumped, dict) and hasattr(type(value), "__pydantic_serializer__"):
        fields = getattr(type(value), "model_fields", {})
        has_aliases = any(field.serialization_alias not in (None, name) for name, field in fields.items())
        if has_aliases and "serialize_by_alias" not in value.model_config:
            warn_once(
                "the model %s is published with the names of its fields, not with their aliases; choose with "
                "`serialize_by_alias` in its model_config",
                type(value).__qualname__,
            )
        for name, field in fields.items():
            _warn_of_aliases(vars(value).get(name), dumped.get(name, dumped.get(field.serialization_alias)))


def _keep_float(match: re.Match[str]) -> str:
    """Write a large float with a decimal place. `jsonb` would turn 6.022e+23 into an integer of another value."""
    if not match[1]:
        return match[0]
    if match[1] in ("NaN", "Infinity"):
        raise ValueError("JSON has no number for NaN or infinity")
    digits = f"{Decimal(match[1]):f}"
    return digits if "." in digits else f"{digits}.0"


def _plain(value: Any, *, is_event: bool = False) -> Any:
    kind = type(value)
    if kind in JSON_SCALARS or (kind is list and JSON_SCALARS.issuperset(map(type, value))):
        return value
    match value:
        case Enum():
            return _plain(value.value)
        case str() | int() | float():
            return value
        case Decimal() | UUID():
            return str(value)
        case date() | time():
            return value.isoformat()
        case timedelta():
            return value.total_seconds()
        case bytes():
            with suppress(UnicodeDecodeError):
                return value.decode()
            raise ValueError("a job can have bytes only if they are UTF-8; encode others, for example as Base64")
        case Mapping():
            plain = {_plain_key(key): _plain(member, is_event=is_event) for key, member in value.items()}
            if len(plain) < len(value):
                raise TypeError("a dict has two keys with the same text in JSON, so one of its members would be lost")
            return plain
        case Sequence() | Set():
            return [_plain(element, is_event=is_event) for element in value]
    if hasattr(kind, "__dataclass_fields__"):
        fields = (field.name for field in dataclass_fields(kind) if field.init or is_event)
        return {name: _plain(getattr(value, name), is_event=is_event) for name in fields}
    if hasattr(type(value), "model_dump"):
        dumped = _dump_to_python(value)
        json.dumps(dumped, default=_refuse_secret, skipkeys=True)
        if is_event:
            _warn_of_aliases(value, dumped)
        return value.model_dump(mode="json", by_alias=None if is_event else False, round_trip=not is_event)
    _refuse_secret(value)
    if hasattr(type(value), "__get_pydantic_core_schema__"):
        from pydantic import TypeAdapter

        return TypeAdapter(type(value)).dump_python(value, mode="json")
    raise TypeError(
        f"a job cannot have a value of the type {type(value).__qualname__}; it can have JSON, dataclasses, pydantic "
        "models, enums, UUID, Decimal, dates, times and timedelta"
    )


def _dump_to_python(model: Any) -> Any:
    """Return what a model writes, with its secrets as objects."""
    try:
        return model.model_dump()
    except TypeError:
        # A set cannot hold the dicts that pydantic makes of frozen records. In JSON, a secret is ten asterisks.
        if '"**********"' in model.model_dump_json():
            raise TypeError("a job cannot have a secret, because pydantic would store asterisks") from None
        return None


def _plain_key(key: object) -> str:
    plain = key if type(key) is str else _plain(key)
    if isinstance(plain, list | dict):
        raise TypeError(f"a job cannot have a dict with keys of the type {type(key).__qualname__}")
    return plain if isinstance(plain, str) else json.dumps(plain)


def _refuse_secret(value: object) -> None:
    if hasattr(value, "get_secret_value"):
        raise TypeError(f"a job cannot have a {type(value).__qualname__}, because pydantic would store asterisks")
