"""A function of the library's user that runs the statements, in place of a connection."""

import inspect
import json
from collections.abc import Callable
from functools import partial
from typing import Any

from .base import Driver


def driver_of_function(candidate: Any) -> Driver | None:
    """Return `None` unless this can be called with a statement and its argument, and looks meant for that."""
    if not callable(candidate) or inspect.isclass(candidate) or not _takes_a_statement(candidate):
        return None

    async def execute_async(statement: str, argument: str) -> str:
        return _text(await candidate(statement, argument))

    if inspect.iscoroutinefunction(candidate) or inspect.iscoroutinefunction(type(candidate).__call__):
        return Driver(execute_async, is_async=True)
    return Driver(lambda statement, argument: _text(candidate(statement, argument)), is_async=False)


def _takes_a_statement(candidate: Callable[..., object]) -> bool:
    if not _accepts(candidate, "statement", "argument"):
        return False
    if not _accepts(candidate):
        return True
    # A function with optional parameters is likely to return a connection, and an object with `*args` to be a proxy.
    is_function = inspect.isfunction(candidate) or inspect.ismethod(candidate) or isinstance(candidate, partial)
    first, *_ = inspect.signature(candidate).parameters.values()
    return is_function and first.kind is first.VAR_POSITIONAL


def _accepts(function: Callable[..., object], *arguments: str) -> bool:
    try:
        inspect.signature(function).bind(*arguments)
    except (TypeError, ValueError):
        return False
    return True


def _text(result: object) -> str:
    if isinstance(result, str) and _is_json(result):
        return result
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the function has returned a coroutine, and nothing was sent; pass an `async def`")
    returned = "a text that is not JSON" if isinstance(result, str) else type(result).__name__
    raise TypeError(
        "the function must return the text in the statement's only row and column, "
        f"but has returned {returned}; the statement may have run"
    )


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except json.JSONDecodeError:
        return False
    return True
