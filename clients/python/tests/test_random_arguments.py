"""For random annotations and values, the function gets what was enqueued, or `enqueue` raises an error."""

import inspect
import os
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Any

import psycopg
import pytest

from conftest import drain
from queen_jobs import Job, Worker, job
from queen_jobs.testing import capture
from random_arguments import Generator, Sample, snapshot

SEED = int(os.environ.get("QUEEN_TEST_SEED", "1"))
VALUES_PER_TYPE = 3

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")


@dataclass
class Case:
    """One call of a job, and what has become of it."""

    job: Job[..., Any]
    annotation: Any
    sample: Sample
    arrived: list[Any]
    refusal: Exception | None = None

    def enqueue(self, connection: Any) -> None:
        """Enqueue the value. The other argument has an escape, which sends the job through `jsonb`."""
        try:
            self.job.enqueue(connection, self.sample.value, "é")
        except (TypeError, ValueError) as error:
            self.refusal = error

    @property
    def verdict(self) -> str:
        """`equal`, `refused`, or what is wrong."""
        if self.refusal:
            return "ordinary, but refused" if self.sample.is_ordinary else "refused" if self._names_field else "unnamed"
        if not self.arrived:
            return "accepted, but not run"
        return "equal" if snapshot(self.arrived[0]) == snapshot(self.sample.expected) else "changed"

    @property
    def _names_field(self) -> bool:
        return "field `x" in str(self.refusal)


def case_of(queue: str, name: str, annotation: Any, sample: Sample) -> Case:
    arrived = []

    async def function(x: Any, other: str) -> None:
        arrived.append(x)

    # `Any` and no annotation have the same rules.
    function.__annotations__["x"] = inspect.Parameter.empty if annotation is Any and len(name) % 2 else annotation
    return Case(job(queue, name=name, convert=True)(function), annotation, sample, arrived)


def cases(queue: str, seed: int, types: int) -> Iterator[Case]:
    random = Random(seed)
    for n in range(types):
        kind = Generator(random).kind(random.randrange(4))
        for m in range(VALUES_PER_TYPE):
            yield case_of(queue, f"{n}{'.' * m}", kind.annotation, kind.sample())


def judge(all_cases: list[Case]) -> None:
    counts = Counter(case.verdict for case in all_cases)
    print(f"seed {SEED}: {dict(counts)}")
    wrong = [case for case in all_cases if case.verdict not in ("equal", "refused")]
    shortest = sorted((f"{c.verdict}: {c.annotation} {c.sample} {c.refusal or c.arrived}" for c in wrong), key=len)
    assert not wrong, "\n".join([f"seed {SEED}: {dict(counts)}", *shortest[:8]])
    assert counts["equal"] > 2 * counts["refused"] > 0


async def test_an_argument_arrives_equal_or_is_refused() -> None:
    all_cases = list(cases("random", SEED, 600))
    for case in all_cases:
        with capture(convert=True) as jobs:
            case.enqueue(jobs.connection)
            with suppress(Exception):
                await jobs.arun()
    judge(all_cases)


async def test_the_database_and_a_worker_change_no_argument(database: psycopg.Connection, queue: str) -> None:
    all_cases = list(cases(queue, SEED + 1, 120))
    with database.transaction():
        for case in all_cases:
            case.enqueue(database)
    await drain(database, Worker(*(case.job for case in all_cases), unknown_jobs_wait=0))
    judge(all_cases)
