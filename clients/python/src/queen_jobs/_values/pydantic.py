"""Hands pydantic a string for each `Decimal`, because it reads a JSON number through a float.

Code of the program that sees the value before pydantic does may treat a string differently, for example as "1.234,50".
So it gets the float, unless that has another decimal value.
"""

import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from types import NoneType, UnionType
from typing import Annotated, Any, ForwardRef, Literal, NotRequired, Required, Union, get_args, get_origin

from .number_texts import NumberTexts
from .records import annotations_with_rules, fields_of, has_readable_annotations, with_type_arguments

_SEEN = object()
"""Stands among the types of a value that code of the program sees first."""

_EARLY_MODES = ("before", "wrap", "plain")
_EARLY_RULES = ("BeforeValidator", "WrapValidator", "PlainValidator", "SkipValidation", "GetPydanticSchema")


def with_decimal_texts(value: Any, annotation: Any, texts: NumberTexts) -> Any:
    """Return a value of this type, with its text for each float that can only be a `Decimal`."""
    if not _may_have_decimal(annotation) or not texts:
        return value
    return _with_texts(value, [annotation], texts)


def _with_texts(value: Any, annotations: list[Any], texts: NumberTexts) -> Any:
    if not isinstance(value, float | dict | list) or not any(map(_may_have_decimal, annotations)):
        return value
    choices = [choice for annotation in annotations for choice in _choices(annotation)]
    if isinstance(value, float):
        if Decimal not in choices or any(choice not in (Decimal, NoneType, _SEEN) for choice in choices):
            return value
        text = texts.take(value)
        return value if _SEEN in choices and Decimal(text) == Decimal(repr(value)) else text

    def convert(place: str | int, member: Any) -> Any:
        kinds = [kind for choice in choices for kind in _member_types(choice, place)]
        # Nothing validates a table inside another model.
        has_table = any(is_table(choice) for kind in kinds for choice in _choices(kind))
        return _with_texts(member, [*kinds, _SEEN] if has_table else kinds, texts)

    if isinstance(value, dict):
        return {name: convert(name, member) for name, member in value.items()}
    return [convert(index, element) for index, element in enumerate(value)]


def _may_have_decimal(annotation: Any) -> bool:
    return may_contain(annotation, Decimal) is not False


def may_contain(annotation: Any, wanted: type) -> bool | None:
    """Return whether an annotation names a class at any depth, or `None` if that is not known."""
    # The cache refuses an annotation without a hash, and the search also meets classes that no value needs.
    with suppress(Exception):
        return _search(annotation, wanted)
    return None


@lru_cache(maxsize=1024)
def _search(annotation: Any, wanted: type) -> bool | None:
    found = [annotation]
    for one in found:
        kind = get_origin(one) or one
        if kind is wanted:
            return True
        parts = [] if kind is Literal else [*get_args(one)[: 1 if kind is Annotated else None], meant_by(one)]
        if fields := getattr(kind, "__pydantic_fields__", None):
            parts += [field.annotation for field in fields.values()]
        elif isinstance(kind, type):
            parts += [*(declared for declared, _ in fields_of(kind).values()), *getattr(kind, "__orig_bases__", ())]
        found += [part for part in parts if part not in found]
    # pydantic may resolve a name later.
    return None if any(isinstance(one, str | ForwardRef) for one in found) else False


def forget_fields() -> None:
    """Read the annotations of all classes again, because a name in them may be defined later."""
    for function in (has_readable_annotations, fields_of, annotations_with_rules, _search, _cached_adapter):
        function.cache_clear()


def adapter_for(annotation: Any) -> Any:
    """Return pydantic's `TypeAdapter`. Building one takes far longer than validating a value."""
    try:
        hash(annotation)
    except TypeError:
        return _cached_adapter.__wrapped__(annotation, "")
    # Two unions with the same types in another order are equal.
    return _cached_adapter(annotation, str(get_args(annotation)))


@lru_cache(maxsize=1024)
def _cached_adapter(annotation: Any, _order: str) -> Any:
    from pydantic import TypeAdapter

    return TypeAdapter(annotation)


def meant_by(alias: Any) -> Any:
    """Return what a `NewType` or the alias of a `type` statement stands for, and otherwise `None`."""
    return getattr(alias, "__supertype__", None) or getattr(alias, "__value__", None)


def _choices(annotation: Any) -> Iterator[Any]:
    origin, arguments = get_origin(annotation), get_args(annotation)
    if class_sees_input(origin or annotation) or (origin is Annotated and any(map(rule_sees_input, arguments[1:]))):
        yield _SEEN
    if origin in (Annotated, Required, NotRequired) or getattr(origin, "_name", None) == "ReadOnly":
        yield from _choices(arguments[0])
    elif origin in (Union, UnionType):
        for choice in arguments:
            yield from _choices(choice)
    elif getattr(annotation, "__pydantic_root_model__", False):
        for choice in _member_types(annotation, "root"):
            yield from _choices(choice)
    elif meant := meant_by(annotation):
        yield from _choices(meant)
    else:
        yield annotation


def _member_types(annotation: Any, place: str | int) -> list[Any]:
    """Return the types that the member with this name or index can have."""
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if kind is NoneType:
        return []
    if not isinstance(kind, type):
        return [_SEEN if kind is _SEEN else Any]
    if fields := getattr(kind, "__pydantic_fields__", None):
        types = {
            name: field.annotation
            for name, field in fields.items()
            if place in (name, field.validation_alias, *getattr(field.validation_alias, "choices", ()))
        }
        is_extra = not types and getattr(kind, "model_config", {}).get("extra") == "allow"
        return [_SEEN] if is_extra else _field_types(kind, types)
    if fields_of(kind):
        types = {
            name: with_type_arguments(declared, annotation, name)
            for index, (name, declared) in enumerate(annotations_with_rules(kind).items())
            if place in (index, name)
        }
        return _field_types(kind, types)
    if kind is tuple and isinstance(place, int) and Ellipsis not in arguments:
        return list(arguments[place : place + 1]) or [Any]
    return [arguments[-1 if issubclass(kind, Mapping) else 0] if arguments else Any]


def _field_types(kind: type, by_name: dict[str, Any]) -> list[Any]:
    return [*by_name.values(), *(_SEEN for name in by_name if field_sees_input(kind, name))]


def belongs_to_pydantic(annotation: Any) -> bool:
    """Return whether pydantic converts the values with this annotation."""
    if "pydantic" not in sys.modules:
        return False
    if get_origin(annotation) is Annotated:
        return any(
            type(rule).__module__.startswith(("pydantic", "annotated_types")) for rule in get_args(annotation)[1:]
        )
    return hasattr(annotation, "__get_pydantic_core_schema__") or hasattr(annotation, "__pydantic_validator__")


def input_names(record: type) -> dict[object, str | None]:
    """Return the field for each key from which a record can be built, or `None` if fields get only parts of it."""
    fields = getattr(record, "__pydantic_fields__", {})
    names: dict[object, str | None] = {name: name for name in fields or fields_of(record)}
    for name, field in fields.items():
        for alias in getattr(field.validation_alias, "choices", [field.validation_alias or name]):
            first, *rest = getattr(alias, "path", [alias])
            names[first] = None if rest else name
    return names


def is_table(kind: Any) -> bool:
    """Return whether this is a table of SQLModel, which skips validation everywhere but in `model_validate`."""
    return bool(getattr(kind, "model_config", {}).get("table"))


def rule_sees_input(rule: Any) -> bool:
    """Answer for a `Field`, or another argument of `Annotated`."""
    from pydantic.fields import FieldInfo

    if isinstance(rule, FieldInfo):
        return any(map(rule_sees_input, [*rule.metadata, rule.discriminator]))
    kind = rule if isinstance(rule, type) else type(rule)
    return (
        any(base.__name__ in _EARLY_RULES for base in kind.__mro__)
        or callable(getattr(rule, "discriminator", None))
        or _has_own(kind, "__get_pydantic_core_schema__")
    )


def class_sees_input(kind: Any) -> bool:
    """Return whether a class has code that gets all its members."""
    if not isinstance(kind, type):
        return False
    return (
        any(not hasattr(validator, "fields") for validator in _early_validators(kind))
        or _has_own(kind, "__get_pydantic_core_schema__")
        or (getattr(kind, "__pydantic_custom_init__", False) and _has_own(kind, "__init__"))
        or (is_table(kind) and _has_own(kind, "model_validate"))
    )


def field_sees_input(kind: Any, name: str) -> bool:
    """Return whether a class has code that gets this member."""
    is_named = any({name, "*"} & {*getattr(validator, "fields", ())} for validator in _early_validators(kind))
    return is_named or rule_sees_input(getattr(kind, "__pydantic_fields__", {}).get(name))


def _has_own(kind: type, method: str) -> bool:
    module = getattr(getattr(kind, method, None), "__module__", None)
    return module is not None and module.partition(".")[0] not in ("pydantic", "sqlmodel", "sqlalchemy")


@lru_cache(maxsize=1024)
def _early_validators(kind: Any) -> list[Any]:
    # In a plain dataclass or a `TypedDict`, pydantic may leave the decorated methods where they are.
    members = [member for base in kind.__mro__ for member in vars(base).values()]
    found = [member.decorator_info for member in members if type(member).__name__ == "PydanticDescriptorProxy"]
    if decorators := getattr(kind, "__pydantic_decorators__", None):
        for group in ("field_validators", "model_validators", "validators", "root_validators"):
            found += [decorator.info for decorator in getattr(decorators, group).values()]
    return [info for info in found if "Validator" in type(info).__name__ and info.mode in _EARLY_MODES]
