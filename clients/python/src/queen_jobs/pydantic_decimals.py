"""Hands pydantic a string for each `Decimal`, because it reads a JSON number through a float."""

from collections.abc import Iterator, Mapping
from decimal import Decimal
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from .number_texts import NumberTexts
from .records import fields_of, with_type_arguments


def with_decimal_texts(value: Any, annotations: list[Any], texts: NumberTexts) -> Any:
    """Return a value that has one of these types, with its text for each float that can only be a `Decimal`."""
    choices = [choice for annotation in annotations for choice in _choices(annotation)]
    if isinstance(value, float):
        is_decimal = Decimal in choices and all(choice in (Decimal, NoneType) for choice in choices)
        return texts.take(value) if is_decimal else value

    def convert(place: str | int, member: Any) -> Any:
        return with_decimal_texts(member, [kind for choice in choices for kind in _member_types(choice, place)], texts)

    if choices and isinstance(value, dict):
        return {name: convert(name, member) for name, member in value.items()}
    if choices and isinstance(value, list):
        return [convert(index, element) for index, element in enumerate(value)]
    return value


def _choices(annotation: Any) -> Iterator[Any]:
    origin = get_origin(annotation)
    if origin is Annotated:
        yield from _choices(get_args(annotation)[0])
    elif origin in (Union, UnionType):
        for choice in get_args(annotation):
            yield from _choices(choice)
    elif getattr(annotation, "__pydantic_root_model__", False):
        yield from _choices(annotation.model_fields["root"].annotation)
    elif meant := getattr(annotation, "__supertype__", None) or getattr(annotation, "__value__", None):
        yield from _choices(meant)
    else:
        yield annotation


def _member_types(annotation: Any, place: str | int) -> list[Any]:
    """Return the types that the member with this name or index can have."""
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if kind is NoneType:
        return []
    if not isinstance(kind, type):
        return [Any]
    if fields := getattr(kind, "__pydantic_fields__", None):
        return [
            field.annotation
            for name, field in fields.items()
            if place in (name, field.validation_alias, *getattr(field.validation_alias, "choices", ()))
        ]
    if fields := fields_of(kind):
        return [
            with_type_arguments(declared, annotation, name)
            for index, (name, (declared, _)) in enumerate(fields.items())
            if place in (index, name)
        ]
    if kind is tuple and isinstance(place, int) and Ellipsis not in arguments:
        return list(arguments[place : place + 1]) or [Any]
    return [arguments[-1 if issubclass(kind, Mapping) else 0] if arguments else Any]
