"""`once` in a block of Django's `transaction.atomic`."""

import inspect
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any, TypeVar, cast, overload

from django.db import DEFAULT_DB_ALIAS, connections

from .._common.log import warn_once
from .._once.handler import wrap

F = TypeVar("F", bound=Callable[..., Any])

_WRITE = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)


@dataclass(frozen=True)
class _Database:
    alias: str

    def __call__(self) -> AbstractContextManager[object]:
        return nullcontext(connections[self.alias]) if self.alias == DEFAULT_DB_ALIAS else self._watching_default()

    @contextmanager
    def _watching_default(self) -> Iterator[object]:
        # `execute_wrapper` would remove the last one, which the program may have added meanwhile.
        wrappers = connections[DEFAULT_DB_ALIAS].execute_wrappers
        wrappers.append(self._warn_of_write)
        try:
            yield connections[self.alias]
        finally:
            wrappers[:] = [one for one in wrappers if one != self._warn_of_write]

    def _warn_of_write(self, execute: Callable[..., object], sql: object, *others: object) -> object:
        if isinstance(sql, str) and _WRITE.match(sql) and connections[self.alias].in_atomic_block:
            warn_once(
                'a handler under @once(using="%s") writes to the database `default`. That is outside its transaction, '
                "so each attempt writes again. Keep the queue in the database of these models",
                self.alias,
            )
        return execute(sql, *others)


@overload
def once(handler: F, /) -> F: ...
@overload
def once(*, using: str = DEFAULT_DB_ALIAS) -> Callable[[F], F]: ...
def once(handler: F | None = None, /, *, using: str = DEFAULT_DB_ALIAS) -> F | Callable[[F], F]:
    """Run a task, job or event handler in `transaction.atomic`, complete it there, and skip what was done before.

    Put it below `@task`. `using` is the alias of the database that has the queue. Changes to other databases are no
    part of the transaction, so each attempt repeats them.
    """

    def decorate(function: F) -> F:
        if isinstance(function, str):
            raise TypeError('name the database as in @once(using="default")')
        if inspect.iscoroutinefunction(inspect.unwrap(function)):
            raise TypeError("Django has no async transactions, so a handler under `once` needs `def`")
        return cast("F", wrap(function, _Database(using), parameter=None))

    return decorate if handler is None else decorate(handler)
