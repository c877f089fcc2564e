"""Writes the key of a job or an event as the name of its partition."""

from numbers import Integral
from typing import TypeAlias
from uuid import UUID

from .._common.log import warn_once

Key: TypeAlias = str | int | UUID


def key_text(key: object) -> str | None:
    """Warn of a key that other languages spell differently. Another spelling here would move it to a new partition."""
    if key is None or isinstance(key, str):
        return key
    text = str(key)
    if not isinstance(key, UUID) and not (isinstance(key, Integral) and text == str(int(key))):
        warn_once(
            "a key of the type %s is stored as Python prints it, so other services may put the same key into another "
            "partition; pass a str, an int or a UUID",
            type(key).__qualname__,
        )
    return text
