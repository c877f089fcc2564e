"""A function of the library's user that runs the statements, in place of a connection."""

import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from .base import Driver


def driver_of_function(candidate: Any) -> Driver | None:
    """Return `None` unless this is a function that needs two arguments. Others are likely to return a connection."""
    if not (inspect.isfunction(candidate) or inspect.ismethod(candidate) or isinstance(candidate, partial)):
        return None
    if _accepts(candidate) or not _accepts(candidate, "statement", "argument"):
        return None

    async def execute_async(statement: str, argument: str) -> str:
        return _text(await candidate(statement, argument))

    if inspect.iscoroutinefunction(candidate):
        return Driver(execute_async, is_async=True)
    return Driver(lambda statement, argument: _text(candidate(statement, argument)), is_async=False)


def _accepts(function: Callable[..., object], *arguments: str) -> bool:
    try:
        inspect.signature(function).bind(*arguments)
    except TypeError:
        return False
    return True


def _text(result: object) -> str:
    if isinstance(result, str):
        return result
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the function has returned a coroutine, and nothing was sent; pass an `async def`")
    raise TypeError(
        "the function must return the text in the statement's only row and column, "
        f"but has returned {type(result).__name__}; the statement may have run"
    )
