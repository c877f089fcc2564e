"""`once` in a block of Django's `transaction.atomic`."""

import inspect
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import Any, TypeVar, cast, overload

from django.db import DEFAULT_DB_ALIAS, connections

from .._once.handler import wrap

F = TypeVar("F", bound=Callable[..., Any])


@dataclass(frozen=True)
class _Database:
    alias: str

    def __call__(self) -> AbstractContextManager[object]:
        return nullcontext(connections[self.alias])


@overload
def once(handler: F, /) -> F: ...
@overload
def once(*, using: str = DEFAULT_DB_ALIAS) -> Callable[[F], F]: ...
def once(handler: F | None = None, /, *, using: str = DEFAULT_DB_ALIAS) -> F | Callable[[F], F]:
    """Run a task, job or event handler in `transaction.atomic`, complete it there, and skip what was done before.

    Put it below `@task`. `using` is the alias of the database that has the queue.
    """

    def decorate(function: F) -> F:
        if isinstance(function, str):
            raise TypeError('name the database as in @once(using="default")')
        if inspect.iscoroutinefunction(inspect.unwrap(function)):
            raise TypeError("Django has no async transactions, so a handler under `once` needs `def`")
        return cast("F", wrap(function, _Database(using), parameter=None))

    return decorate if handler is None else decorate(handler)
