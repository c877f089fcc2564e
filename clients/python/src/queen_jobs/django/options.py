"""What Django's tasks have no arguments for. Other backends, such as those for tests, ignore all of it."""

from collections.abc import Callable
from dataclasses import dataclass, field, fields, make_dataclass
from datetime import timedelta
from functools import cache, partial
from typing import Any, TypeVar, Unpack

from .._common.input import UNSET, Unset, read_timeout
from .._producer.enqueue import merge
from ..enqueue import Options
from ..policy import Retry

T = TypeVar("T")

_DJANGO_NAMES = {"at": "run_after", "after": "run_after", "priority": "priority", "queue": "queue_name"}


@dataclass(frozen=True)
class Limits:
    """The arguments of `limits`."""

    timeout: float | None = None
    retry: Retry | None = None
    has_chosen_timeout: bool = False


def limits(*, timeout: timedelta | float | Unset | None = UNSET, retry: Retry | None = None) -> Callable[[T], T]:
    """Give one task another `TIMEOUT` or `RETRY` than its backend has. Write it above or below `@task`."""
    if not isinstance(retry, Retry | None):
        raise TypeError("`retry` must be a Retry, such as Retry(attempts=1)")
    chosen = Limits(read_timeout(timeout), retry, has_chosen_timeout=timeout is not UNSET)

    def decorate(task: T) -> T:
        function: Any = getattr(task, "func", task)
        function.queen_limits = chosen
        return task

    return decorate


def limits_of(task: Any) -> Limits:
    """Return what `limits` has set."""
    return getattr(task.func, "queen_limits", None) or Limits()


def with_options(task: T, /, **options: Unpack[Options]) -> T:
    """Return the same task with options of `Job.with_options`, such as `unique_per_job` and `key`."""
    for name in options.keys() & _DJANGO_NAMES:
        raise TypeError(f"instead of `{name}`, a task has `using({_DJANGO_NAMES[name]}=…)`")
    return _changed(task, queen_options=merge(options_of(task), options), queen_flow=flow_options_of(task))


def with_flow_options(
    task: T,
    /,
    *,
    name: str | None = None,
    group: str | None = None,
    keep_members: bool | None = None,
    stop_on_failure: bool | None = None,
) -> T:
    """Return the same task with the options of `Job.with_flow_options`, for `open_flow`."""
    given = {"name": name, "group": group, "keep_members": keep_members, "stop_on_failure": stop_on_failure}
    flow = flow_options_of(task) | {option: value for option, value in given.items() if value is not None}
    return _changed(task, queen_options=options_of(task), queen_flow=flow)


def flow_options_of(task: Any) -> dict[str, Any]:
    """Return what `with_flow_options` has set."""
    return getattr(task, "queen_flow", None) or {}


def _changed(task: T, **own: object) -> T:
    given: Any = task
    members = {one.name: getattr(task, one.name) for one in fields(given) if one.init} | own
    kind: Any = type(task) if hasattr(task, "queen_options") else _with_options_field(given.__class__)
    changed: T = kind(**members)
    return changed


def options_of(task: Any) -> Options:
    """Return what `with_options` has set."""
    options: Options = getattr(task, "queen_options", Options())
    return options


@cache
def _with_options_field(kind: type) -> type:
    """Return a subclass of a class of tasks. `using` copies all fields, so it keeps the options."""
    own = [(name, Any, field(default=None, compare=False, repr=False)) for name in ("queen_options", "queen_flow")]

    def reduce(task: Any) -> tuple[Any, ...]:
        plain = kind(**{one.name: getattr(task, one.name) for one in fields(kind) if one.init})
        return partial(_changed, queen_options=task.queen_options, queen_flow=task.queen_flow), (plain,)

    methods = {"__reduce__": reduce}
    return make_dataclass(kind.__name__, own, bases=(kind,), namespace=methods, frozen=True, kw_only=True)
