"""Refuses a value in the producer that would not arrive as it was passed."""

import json
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from typing import Any

from .._common.exceptions import is_raised_here
from .compare import DifferenceError, compare, refuse_key
from .declared import Declared
from .decode import Parameters
from .encode import JSON_SCALARS, Encoder, dump, encode, is_json, ordered_like_jsonb
from .records import is_record, members_of


def encode_arguments(job: str, parameters: Parameters, arguments: Mapping[str, Any], own: Callable[[], Encoder]) -> str:
    """Return the JSON of a call. See `encode_argument`."""
    for name, value in arguments.items():
        declared = parameters.declared(name)
        if type(value) not in declared.scalars and not (is_json(value) and declared.fits(value)):
            break
    else:
        # The error below names the field.
        with suppress(ValueError):
            return dump(arguments)
    members = (
        f"{json.dumps(name)}: {encode_argument(job, parameters, name, one, own)}" for name, one in arguments.items()
    )
    return f"{{{', '.join(members)}}}"


def encode_argument(
    job: str, parameters: Parameters, name: str, value: object, own: Callable[[], Encoder] = lambda: encode
) -> str:
    """Return the JSON of an argument. Raise `TypeError` unless a worker with this code would restore it.

    `own` returns the program's own function for JSON, which gets the values that the library cannot write.
    """
    declared = parameters.declared(name)
    try:
        if is_json(value) and declared.fits(value):
            return dump(value)
        try:
            text = encode(value)
        except TypeError:
            text = own()(value)
    except (TypeError, ValueError) as error:
        if not is_raised_here(error):
            problem = f"field `{name}` cannot be written as JSON ({type(error).__name__})"
            raise TypeError(f"cannot enqueue the job `{job}`: {problem}") from None
        raise type(error)(f"cannot enqueue the job `{job}`: field `{name}`: {error}") from None
    stored = json.loads(text, object_pairs_hook=ordered_like_jsonb) if declared.has_ordered_dict else json.loads(text)
    try:
        arrived = parameters.convert_one(name, stored)
    except ValueError as error:
        raise TypeError(f"cannot enqueue the job `{job}`: {error}; correct the value or the annotation") from None
    try:
        compare(value, arrived, declared, name)
    except DifferenceError as error:
        raise TypeError(f"cannot enqueue the job `{job}`: {error}") from None
    return text


def check_keys(value: object, declared: Declared, path: str) -> None:
    """Raise `TypeError` if an event or a result has a key that is not text, and no annotation that restores it."""
    try:
        if not is_json(value):
            _check_keys(value, declared, path, set())
    except DifferenceError as error:
        raise TypeError(str(error)) from None


def _check_keys(value: Any, declared: Declared, path: str, seen: set[int]) -> None:
    """Follow each container once, because the fields that a model does not write can have cycles."""
    kind = type(value)
    if kind in JSON_SCALARS or id(value) in seen:
        return
    seen = seen | {id(value)}
    if is_record(kind):
        fields = getattr(kind, "__pydantic_fields__", {})
        for name, member in members_of(value).items():
            is_written = not fields or (name in fields and not fields[name].exclude)
            if is_written and (isinstance(member, Collection) or is_record(type(member))) and not is_json(member):
                _check_keys(member, declared.field(kind, name), f"{path}.{name}", seen)
    elif isinstance(value, Mapping):
        for key, member in value.items():
            refuse_key(key, declared.key(kind), path)
            _check_keys(member, declared.member(kind, key), f"{path}[…]", seen)
    elif isinstance(value, Sequence | Set) and not isinstance(value, str | bytes):
        for index, element in enumerate(value):
            _check_keys(element, declared.element(kind, index), f"{path}[{index}]", seen)
