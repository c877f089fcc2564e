"""Finds the code of a program that gets a value before pydantic has converted it."""

from functools import lru_cache
from typing import Any

_EARLY_MODES = ("before", "wrap", "plain")
_EARLY_RULES = ("BeforeValidator", "WrapValidator", "PlainValidator", "SkipValidation", "GetPydanticSchema")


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
