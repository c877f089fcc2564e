"""A task gets its arguments as they were enqueued, and never runs without one."""

import json
import os
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import django
import pytest

from queen_jobs.django import Backend, api, open_flow, with_options
from queen_jobs.django.cron import schedules
from queen_jobs.testing import capture

django.setup()
backend = api.tasks.default_task_backend
arrived: list[object] = []


@dataclass
class Address:
    """An argument of the job in `arguments.json`."""

    city: str


@api.tasks.task
def ship(order: int, note: str | None = None, address: Address | None = None) -> None: ...


@api.tasks.task(takes_context=True)
def count(context: Any, by_id: dict[int, tuple[int, int]], /, *days: date, untyped=None, **prices: Decimal) -> None:
    arrived.append((by_id, days, untyped, prices))


def test_tuples_keys_and_decimals_arrive_as_they_were() -> None:
    with capture() as jobs:
        count.enqueue({7: (1, 2)}, date.min, date.max, untyped=(1,), by_id=Decimal("0.10"))
        jobs.run()
    assert arrived == [({7: (1, 2)}, (date.min, date.max), [1], {"by_id": Decimal("0.10")})]


@pytest.mark.parametrize(
    ("args", "kwargs", "field"),
    [
        ([{7: (1,)}], {}, "by_id"),
        ([{}, date.min, 7], {}, "days"),
        ([{}], {"untyped": {7: 2}}, "untyped"),
        ([{}], {"untyped": Decimal(5)}, "untyped"),
        ([{}], {"tea": None}, "prices"),
    ],
)
def test_each_way_to_enqueue_refuses_what_would_change(args: list[Any], kwargs: dict[str, Any], field: str) -> None:
    cron = {"daily": {"task": count.module_path, "cron": "@daily", "args": args, "kwargs": kwargs}}
    with capture() as jobs:
        for store in (
            lambda: count.enqueue(*args, **kwargs),
            lambda: open_flow(count, *args, **kwargs),
            lambda: schedules(Backend("default", {"OPTIONS": {"CRON": cron}})),
        ):
            with pytest.raises((TypeError, ValueError), match=f"field `{field}"):
                store()
        assert not jobs
        Backend("default", {"OPTIONS": {"CONVERT": False}}).enqueue(count, args, kwargs)


@pytest.mark.parametrize("vector", json.loads(Path(os.environ["VECTORS"], "arguments.json").read_text()))
def test_a_task_needs_a_parameter_for_each_argument(vector: dict[str, Any]) -> None:
    unknown = vector["unknown"]
    with pytest.raises(ValueError, match=f"^unknown field `{unknown}`$") if unknown else nullcontext():
        assert backend.job(ship).arguments({"args": [], "kwargs": vector["payload"]})["args"][0] == 7


def test_a_further_positional_argument_counts_unless_it_is_null() -> None:
    assert backend.job(ship).arguments({"args": [7, None, None, None], "kwargs": {}})["args"] == (7, None, None)
    with pytest.raises(ValueError, match="too many positional arguments"):
        backend.job(ship).arguments({"args": [7, None, None, None, 0], "kwargs": {}})


def test_a_task_is_unique_only_among_those_of_its_type() -> None:
    with pytest.raises(TypeError, match=r"unknown option `unique`; there are .*unique_per_job"):
        with_options(ship, unique="7")
