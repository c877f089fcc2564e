"""Reads the JSON of payloads, and keeps the digits that a `float` drops for the fields of the type `Decimal`."""

import json
import re
from functools import cached_property
from typing import Any

FLOAT_DIGITS = 17
"""No program needs more significant digits to write a float."""

_ONLY_NUMBERS = bytes(byte if byte in b"0123456789.eE" else ord(" ") for byte in range(256))
_LONG_FLOAT = re.compile(rb" (?=[0-9]++[.eE])[0.]*+(?:[0-9]{%d}|[0-9.]{%d})" % (FLOAT_DIGITS + 1, FLOAT_DIGITS + 2))
"""Finds each float with more digits, and a few other things. Its fixed first character makes the search fast."""


class NumberTexts:
    """The texts of a payload's floats. They are kept apart, so that functions get plain floats, and no subclass.

    Finding them costs several times as much as reading the payload, so that waits until one is needed.
    """

    def __init__(self) -> None:
        self._json = "null"
        self._value: Any = None
        self._taken: set[int] = set()

    def __bool__(self) -> bool:
        return bool(self._by_id)

    @property
    def has_lost_digits(self) -> bool:
        """Whether a number was too long for a float, and no `Decimal` has taken its text."""
        if not _LONG_FLOAT.search(b" " + self._json.encode(errors="replace").translate(_ONLY_NUMBERS)):
            return False
        return any(_is_long(text) for key, (_, text) in self._by_id.items() if key not in self._taken)

    def read(self, text: str) -> Any:
        """Return what `json.loads` does. Call it once, before the other methods."""
        self._value = json.loads(text)
        self._json = text
        return self._value

    def take(self, value: object) -> str:
        """Return a value of the payload with the digits that were stored."""
        if isinstance(value, float):
            number, text = self._by_id.get(id(value), (None, ""))
            if number is value:
                self._taken.add(id(value))
                return text
        return str(value)

    @cached_property
    def _by_id(self) -> dict[int, tuple[float, str]]:
        """The floats that Python writes differently. The program may have changed the payload since it was read."""
        found = {}
        try:
            left = [(self._value, json.loads(self._json, parse_float=str.encode))]
        except RecursionError:
            # The stack is deeper here than in `read`.
            return {}
        while left:
            value, stored = left.pop()
            if isinstance(stored, bytes):
                if isinstance(value, float) and repr(value) != stored.decode() and value == float(stored):
                    found[id(value)] = (value, stored.decode())
            elif isinstance(stored, list) and isinstance(value, list):
                left += zip(value, stored, strict=False)
            elif isinstance(stored, dict) and isinstance(value, dict):
                left += zip(map(value.get, stored), stored.values(), strict=True)
        return found


def _is_long(number: str) -> bool:
    return len(number.lower().partition("e")[0].replace(".", "").strip("-0")) > FLOAT_DIGITS
