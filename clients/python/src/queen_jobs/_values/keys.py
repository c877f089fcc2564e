"""Writes the key of a job or an event as the name of its partition."""

from numbers import Integral
from typing import TypeAlias
from uuid import UUID

Key: TypeAlias = str | int | UUID


def key_text(key: object) -> str | None:
    """Raise `TypeError` for a key without one spelling. `7` and `7.0` would name two partitions."""
    if key is None or isinstance(key, str):
        return key
    text = str(key)
    if not isinstance(key, UUID) and not (isinstance(key, Integral) and text == str(int(key))):
        raise TypeError(
            f"a key must be a str, an int or a UUID, but got {type(key).__qualname__}; to use the text that Python "
            "prints, pass str(key)"
        )
    return text
