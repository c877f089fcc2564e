"""The decorator `once`. The folder `_once` does its work."""

import inspect
from collections.abc import Callable
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from ._once.handler import wrap
from ._values.decode import Parameters

P = ParamSpec("P")
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)


class _TakesTransactionFirst(Protocol[P, R_co]):
    def __call__(self, tx: Any, *args: P.args, **kwargs: P.kwargs) -> R_co: ...


class _Decorator(Protocol):
    # Python's types can remove only a first parameter.
    @overload
    def __call__(self, handler: _TakesTransactionFirst[P, R], /) -> Callable[P, R]: ...
    @overload
    def __call__(self, handler: Callable[..., R], /) -> Callable[..., R]: ...  # type: ignore[overload-cannot-match]


def once(source: object) -> _Decorator:
    """Commit a handler's work together with its completion, and skip what was done before.

    Put it below `@job` or `@subscriber.on`. The handler gets an open transaction in its parameter `tx`, which is no
    argument of the job, and must not commit it. An exception rolls it back.

    `source` is a pool of psycopg, psycopg2 or asyncpg, or an engine, sessionmaker or scoped session of SQLAlchemy. It
    can also be a function that returns one of these, or a context manager for a connection, such as `Session.begin`.
    """
    if inspect.isfunction(source) and "tx" in Parameters(source).signature.parameters:
        raise TypeError("`once` needs a source of connections, as in @once(pool)")

    def decorate(handler: Callable[..., Any], /) -> Callable[..., Any]:
        return wrap(handler, source, parameter="tx")

    return decorate
