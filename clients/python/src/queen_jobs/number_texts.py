"""Reads the JSON of payloads, and keeps the digits that a `float` drops for the fields of the type `Decimal`."""

import json
from typing import Any

FLOAT_DIGITS = 17
"""No program needs more significant digits to write a float."""


class NumberTexts:
    """The texts of a payload's floats. They are kept apart, so that functions get plain floats, and no subclass."""

    def __init__(self) -> None:
        self._by_id: dict[int, tuple[float, str]] = {}
        self._rounded: set[int] = set()

    def __bool__(self) -> bool:
        return bool(self._by_id)

    @property
    def has_lost_digits(self) -> bool:
        """Whether a number was too long for a float, and no `Decimal` has taken its text."""
        return bool(self._rounded)

    def read(self, text: str) -> Any:
        """Return what `json.loads` does."""
        return json.loads(text, parse_float=self._read_float)

    def take(self, value: object) -> str:
        """Return a value of the payload with the digits that were stored."""
        number, text = self._by_id.get(id(value), (None, ""))
        self._rounded.discard(id(value))
        return text if number is value else str(value)

    def _read_float(self, text: str) -> float:
        number = float(text)
        if repr(number) != text:
            self._by_id[id(number)] = (number, text)
            if len(text.lower().partition("e")[0].replace(".", "").strip("-0")) > FLOAT_DIGITS:
                self._rounded.add(id(number))
        return number
