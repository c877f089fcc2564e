"""Writes the result or the progress of a job as the broker stores it. No error quotes a value."""

import inspect
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any

from .._common.exceptions import is_raised_here
from .checks import check_keys
from .declared import Declared
from .encode import encode

MAX_BYTES = 65_536
"""The broker's limit for the JSON of a result or a progress."""


def to_json(value: object, separators: tuple[str, str] = (",", ":")) -> str:
    """Return the JSON of a value. Raise `TypeError` or `ValueError` if the broker would not store it."""
    if _is_far_too_large(value):
        raise ValueError(f"the value has more than the limit of {MAX_BYTES} bytes as JSON")
    try:
        text = json.dumps(json.loads(encode(value)), ensure_ascii=False, separators=separators)
    except RecursionError:
        raise ValueError("the value is nested too deeply") from None
    if (size := len(text.encode())) > MAX_BYTES:
        raise ValueError(f"the value has {size} bytes as JSON, but the limit is {MAX_BYTES}")
    return text


def _is_far_too_large(value: object) -> bool:
    """Count one byte for each element, and stop at the limit. Encoding a huge value would block the event loop."""
    size, left = 0, [value]
    while left:
        if isinstance(one := left.pop(), Mapping | Sequence | Set):
            size += len(one)
            if size > MAX_BYTES:
                return True
            if not isinstance(one, str | bytes):
                left += one.values() if isinstance(one, Mapping) else one
    return False


@dataclass(frozen=True)
class KeptResult:
    """The JSON of a result, or why there is none."""

    text: str | None = field(default=None, repr=False)
    problem: str | None = None

    @classmethod
    def of(cls, value: object, declared: Declared | None = None) -> "KeptResult":
        """Encode a value. This raises no exception, because the job is done and must not run again.

        `declared` is the type as which readers get the value, unless they expect plain JSON.
        """
        try:
            text = to_json(value)
            if declared is not None:
                check_keys(value, declared, "result")
            return cls(text)
        except Exception as error:
            reason = error if is_raised_here(error) else "the value cannot be written as JSON"
            return cls(problem=f"{type(error).__name__}: {reason}")


def with_result(acknowledgment: Mapping[str, Any], result: KeptResult | None) -> str:
    """Return an element for `queen.ack_batch`. It has the result's own text, to which the limit applies."""
    if result is None:
        return json.dumps(acknowledgment)
    if result.text is None:
        return json.dumps({**acknowledgment, "jobResultError": result.problem})
    return f'{json.dumps(acknowledgment)[:-1]}, "jobResult":{result.text}}}'


def call_into(returned: list[object], function: Callable[[], object]) -> Awaitable[None] | None:
    """Call a function, and put its value into the list. If it is async, the caller awaits the rest."""
    value = function()
    if not inspect.isawaitable(value):
        returned.append(value)
        return None

    async def finish() -> None:
        returned.append(await value)

    return finish()
