"""Reads the fields of dataclasses, `TypedDict`s and `NamedTuple`s."""

import dataclasses
import inspect
import sys
from collections.abc import Callable
from functools import cache
from typing import Any, TypeVar, get_args, get_origin, get_type_hints

from .._common.log import logger

dataclass_fields: Callable[[Any], tuple[dataclasses.Field[Any], ...]] = cache(dataclasses.fields)


class Unreadable:
    """Stands for an annotation that cannot be read. Only plain JSON arrives as it was enqueued."""


def is_record(kind: type) -> bool:
    """Return whether this is a dataclass or a pydantic model."""
    return hasattr(kind, "__dataclass_fields__") or hasattr(kind, "__pydantic_fields__")


def members_of(record: Any) -> dict[str, Any]:
    """Return the fields that a record has, also those that its constructor sets, and pydantic's private ones."""
    if hasattr(type(record), "__dataclass_fields__"):
        return {
            field.name: getattr(record, field.name)
            for field in dataclass_fields(type(record))
            if hasattr(record, field.name)
        }
    # `getattr` would make SQLModel load an expired row.
    own = vars(record)
    members = {name: own[name] for name in type(record).__pydantic_fields__ if name in own}
    return members | (getattr(record, "__pydantic_private__", None) or {})


def is_typed_dict(kind: Any) -> bool:
    """Unlike `typing.is_typeddict`, also know those of `typing_extensions`, which pydantic demands before 3.12."""
    return isinstance(kind, type) and issubclass(kind, dict) and hasattr(kind, "__required_keys__")


@cache
def has_readable_annotations(kind: Any) -> bool:
    """Return false if an annotation names a class that is imported only for type checkers, for example."""
    try:
        get_type_hints(kind)
    except Exception:
        return False
    return True


@cache
def fields_of(kind: Any) -> dict[str, tuple[Any, bool]]:
    """Return the annotation of each field, and whether it is required. The annotation can be `Unreadable`."""
    if dataclasses.is_dataclass(kind):
        fields = [field for field in dataclasses.fields(kind) if field.init]
        required = {field.name: field.default is field.default_factory is dataclasses.MISSING for field in fields}
    elif is_typed_dict(kind):
        # `__required_keys__` is wrong if the annotations are texts.
        required = dict.fromkeys(kind.__required_keys__ | kind.__optional_keys__, False)
    else:
        required = {name: name not in kind._field_defaults for name in getattr(kind, "_fields", ())}
    if has_readable_annotations(kind):
        annotations = get_type_hints(kind)
    else:
        annotations = {name: _resolve_alone(kind, name) for name in required}
    return {name: (annotations.get(name, Any), is_required) for name, is_required in required.items()}


@cache
def annotations_with_rules(kind: Any) -> dict[str, Any]:
    """Return the annotation of each field, with its `Annotated` if all can be read."""
    whole = get_type_hints(kind, include_extras=True) if has_readable_annotations(kind) else {}
    return {name: whole.get(name, declared) for name, (declared, _) in fields_of(kind).items()}


@cache
def _own_annotations(kind: Any) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.get_annotations(kind, format=Format.FORWARDREF)
    return inspect.get_annotations(kind)


def _resolve_alone(kind: Any, name: str) -> Any:
    try:
        owner = next(base for base in kind.__mro__ if name in _own_annotations(base))
        alone = type(owner.__name__, (), {"__annotations__": {name: _own_annotations(owner)[name]}})
        variables = {variable.__name__: variable for variable in getattr(owner, "__type_params__", ())}
        # The module wins over the class, where a field such as `date: date = None` hides its type.
        names = {**vars(owner), **getattr(sys.modules.get(owner.__module__), "__dict__", {}), **variables}
        return get_type_hints(alone, names, {})[name]
    except Exception as error:
        logger.warning("`%s` of %s is not converted, because its annotation cannot be read: %s", name, kind, error)
        return Unreadable


def with_type_arguments(annotation: Any, record: Any, name: str) -> Any:
    """Return the annotation of a field in a record such as `Envelope[Order]`, or in a subclass of it."""
    if not _variables(annotation):
        return annotation
    kind = get_origin(record) or record
    if name not in _own_annotations(kind):
        for base in vars(kind).get("__orig_bases__", kind.__bases__):
            if name in fields_of(get_origin(base) or base):
                annotation = with_type_arguments(annotation, base, name)
                break
    given = dict(zip(getattr(kind, "__parameters__", ()), get_args(record), strict=False))
    variables = _variables(annotation)
    if not variables or not given:
        return annotation
    arguments = tuple(given.get(variable, variable) for variable in variables)
    return arguments[0] if isinstance(annotation, TypeVar) else annotation[arguments]


def _variables(annotation: Any) -> tuple[Any, ...]:
    if isinstance(annotation, TypeVar):
        return (annotation,)
    variables = getattr(annotation, "__parameters__", ()) if get_origin(annotation) else ()
    return variables if all(isinstance(variable, TypeVar) for variable in variables) else ()
