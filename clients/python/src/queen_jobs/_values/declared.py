"""What an annotation says about a value and its members."""

import inspect
from collections import Counter, OrderedDict, abc
from contextlib import suppress
from enum import Enum
from functools import cached_property
from types import NoneType, UnionType
from typing import Annotated, Any, ForwardRef, Literal, TypeVar, Union, get_args, get_origin

from .encode import JSON_SCALARS
from .pydantic import belongs_to_pydantic, may_contain, meant_by
from .records import Unreadable, fields_of, is_record, is_typed_dict, with_type_arguments

LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
"""The annotations for which a function gets a list."""
DICTS = (dict, abc.Mapping, abc.MutableMapping)
"""The annotations for which a function gets a dict."""


class Declared:
    """The types that one place of a value may have. Those of its members are read when they are first needed."""

    def __init__(self, *annotations: Any, has_enum_values: bool = False) -> None:
        self.annotations = annotations
        self._has_enum_values = has_enum_values
        """Whether the place is in a pydantic model with `use_enum_values`."""
        self.has_rules = False
        """Whether the annotation has validators of pydantic, which may change the value. A model's own do not count."""
        self._choices = [choice for annotation in annotations for choice in self._flatten(annotation)]
        self._members: dict[object, Declared] = {}
        self.is_open = any(map(_is_open, self._choices))
        """Whether the annotation allows anything, and so restores nothing."""
        self._is_raw = not self.has_rules and all(_is_open(one) or one is Unreadable for one in self._choices)
        exact = () if self.has_rules else [kind for kind in JSON_SCALARS if self._is_raw or kind in self._choices]
        self.scalars = frozenset(exact)
        """The types of JSON whose values arrive as they are."""

    def _flatten(self, annotation: Any) -> abc.Iterator[Any]:
        origin, arguments = get_origin(annotation), get_args(annotation)
        self.has_rules |= belongs_to_pydantic(annotation) and (origin is Annotated or not is_record(annotation))
        if origin in (Annotated, Union, UnionType):
            meant = arguments[: 1 if origin is Annotated else None]
        elif isinstance(annotation, TypeVar):
            meant = annotation.__constraints__ or (annotation.__bound__ or Any,)
        elif not isinstance(origin or annotation, type) and (alias := meant_by(origin or annotation)):
            meant = (alias,)
        else:
            yield NoneType if annotation is None else annotation
            return
        for one in meant:
            yield from self._flatten(one)

    @cached_property
    def classes(self) -> tuple[type, ...]:
        """The classes of the values that the annotation names."""
        found: list[type] = []
        for choice in self._choices:
            kind: Any = _class_of(choice)
            if get_origin(choice) is Literal or (self._has_enum_values and is_subclass(kind, Enum)):
                values = get_args(choice) or kind
                found += (type(one.value if self._has_enum_values and isinstance(one, Enum) else one) for one in values)
            elif kind:
                found.append(kind)
        return tuple(dict.fromkeys(found))

    @cached_property
    def has_ordered_dict(self) -> bool:
        """Whether the annotation names `OrderedDict` at any depth."""
        return any(may_contain(annotation, OrderedDict) for annotation in self.annotations)

    def fits(self, value: Any) -> bool:
        """Return true if this JSON has the declared type already. False says nothing."""
        kind = type(value)
        if self._is_raw or kind in self.scalars:
            return True
        only = self._only_choice
        origin = get_origin(only) or only
        if kind is list and origin in LISTS:
            return self.element(list)._fit_all(value)
        if kind is dict and origin in DICTS:
            return str in self.key(dict).scalars and self.member(dict)._fit_all(value.values())
        if kind is dict and is_typed_dict(origin):
            return all(self.member(dict, name).fits(member) for name, member in value.items())
        return origin is Literal and any(type(choice) is kind and choice == value for choice in get_args(only))

    def _fit_all(self, values: abc.Collection[Any]) -> bool:
        return self._is_raw or self.scalars.issuperset(map(type, values)) or all(map(self.fits, values))

    @cached_property
    def _only_choice(self) -> Any:
        others = [choice for choice in self._choices if choice is not NoneType]
        return others[0] if len(others) == 1 and not self.has_rules else None

    def field(self, record: type, name: str) -> "Declared":
        """Return what is declared for a field of a dataclass, a pydantic model or a `NamedTuple`."""
        if (found := self._members.get((record, name))) is None:
            generic = next((choice for choice in self._choices if get_origin(choice) is record), record)
            config = getattr(record, "model_config", None) or getattr(record, "__pydantic_config__", None)
            has_enum_values = isinstance(config, dict) and bool(config.get("use_enum_values"))
            found = self._members[record, name] = Declared(_field_type(generic, name), has_enum_values=has_enum_values)
        return found

    def element(self, kind: type, index: int = 0) -> "Declared":
        """Return what is declared for an element of a collection of this class."""
        place = min(index, self._longest_tuple) if issubclass(kind, tuple) else 0
        return self._inside(kind, place, _element_type)

    def key(self, kind: type) -> "Declared":
        """Return what is declared for the keys of a mapping of this class."""
        return self._inside(kind, None, _key_type)

    def member(self, kind: type, key: object = None) -> "Declared":
        """Return what is declared for a member of a mapping of this class."""
        return self._inside(kind, key if key in self.member_names else None, _member_type)

    @cached_property
    def member_names(self) -> frozenset[str]:
        """The keys that a `TypedDict` declares. Errors may quote these."""
        kinds = (get_origin(choice) or choice for choice in self._choices)
        return frozenset(name for kind in kinds if is_typed_dict(kind) for name in fields_of(kind))

    @cached_property
    def _longest_tuple(self) -> int:
        lengths = (len(getattr(_class_of(choice), "_fields", get_args(choice))) for choice in self._choices)
        return max(lengths, default=0)

    def _inside(self, kind: type, place: object, read: abc.Callable[[Any, Any], Any]) -> "Declared":
        if (found := self._members.get((kind, place, read))) is None:
            fitting = [choice for choice in self._choices if is_subclass(kind, _class_of(choice))]
            annotations = [read(choice, place) for choice in fitting] or [Any if self.is_open else Unreadable]
            found = self._members[kind, place, read] = Declared(*annotations, has_enum_values=self._has_enum_values)
        return found


def is_subclass(kind: type, of: type | None) -> bool:
    """Like `issubclass`, but false for `None` and for a protocol that cannot tell."""
    with suppress(TypeError):
        return of is not None and issubclass(kind, of)
    return False


def _is_open(choice: Any) -> bool:
    # A recursive alias ends in a reference to itself.
    return choice in (Any, object, inspect.Parameter.empty) or isinstance(choice, ForwardRef | str)


def _class_of(choice: Any) -> type | None:
    kind = get_origin(choice) or choice
    return dict if is_typed_dict(kind) else kind if isinstance(kind, type) and not _is_open(kind) else None


def _field_type(record: Any, name: str) -> Any:
    kind = get_origin(record) or record
    if field := getattr(kind, "__pydantic_fields__", {}).get(name):
        return with_type_arguments(field.annotation, record, name) if get_origin(record) else field.annotation
    if name in fields_of(kind):
        return with_type_arguments(fields_of(kind)[name][0], record, name)
    # The constructor sets this field, so nothing converts it.
    return Unreadable if is_record(kind) else Any


def _element_type(choice: Any, index: int) -> Any:
    kind, arguments = get_origin(choice) or choice, get_args(choice)
    if names := getattr(kind, "_fields", None):
        return _field_type(choice, names[index]) if index < len(names) else Unreadable
    if kind is tuple and arguments and arguments[-1] is not Ellipsis:
        return arguments[index] if index < len(arguments) else Unreadable
    return arguments[0] if arguments else Any


def _key_type(choice: Any, _: object) -> Any:
    return str if is_typed_dict(get_origin(choice) or choice) else (*get_args(choice), Any)[0]


def _member_type(choice: Any, name: str) -> Any:
    kind, arguments = get_origin(choice) or choice, get_args(choice)
    if is_typed_dict(kind):
        return _field_type(choice, name)
    return arguments[1] if len(arguments) == 2 and kind is not Counter else Any


ANY = Declared(Any)
