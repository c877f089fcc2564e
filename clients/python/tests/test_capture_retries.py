"""`capture` runs a job again when a worker would. Each scenario runs with both."""

from collections.abc import Iterator
from contextlib import nullcontext, suppress
from decimal import Decimal
from typing import Any
from uuid import UUID

import psycopg
import pytest

from conftest import BRIEF_WAIT, URL, drain, running, wait_for
from queen_jobs import (
    Deferred,
    Fatal,
    Job,
    JobError,
    Retry,
    Worker,
    cancel,
    current_job,
    flow_state,
    hooks,
    job,
    seal_flow,
)
from queen_jobs.testing import Jobs, capture

ERRORS = {
    "fail": lambda: JobError("no"),
    "fatal": lambda: Fatal("no"),
    "defer": lambda: Deferred("busy", after=0.001),
    "fail_for_long": lambda: JobError("no", after=3600),
    "defer_for_long": lambda: Deferred("busy", after=3600),
}


class Scene:
    """A job that raises the errors of its script, one in each run."""

    def __init__(self, database: psycopg.Connection, queue: str, captured: Jobs | None) -> None:
        @job(queue, retry=Retry(attempts=3, first_pause=0.001), keep_result=True)
        def play(script: str) -> None:
            context = current_job()
            runs = self.runs.setdefault(context.job_id, [])
            runs.append((context.attempt, context.deferrals, context.is_last_attempt))
            if (step := [*script.split(), "done"][len(runs) - 1]) != "done":
                raise ERRORS[step]()

        self.runs: dict[UUID, list[tuple[int, int, bool]]] = {}
        self.database, self.captured, self.play = database, captured, play

    async def run_all(self, task: Job[..., Any]) -> None:
        """Run jobs until all have ended."""
        if self.captured is None:
            await drain(self.database, Worker(task, unknown_jobs_wait=BRIEF_WAIT))
        while self.captured:
            with suppress(JobError, ValueError):
                self.captured.run(scheduled=True)

    async def run_first_attempt(self, attempts: list[hooks.Attempt]) -> None:
        """Run the only job once."""
        if self.captured is None:
            async with running(Worker(self.play)):
                await wait_for(lambda: attempts)
        else:
            with pytest.raises(JobError):
                self.captured.run()
            assert self.captured.run() == 0


@pytest.fixture(params=[nullcontext, capture], ids=["database", "capture"])
def scene(request: pytest.FixtureRequest, database: psycopg.Connection, queue: str) -> Iterator[Scene]:
    with request.param() as captured:
        yield Scene(database, queue, captured)


async def test_failures_use_attempts_and_deferrals_do_not(scene: Scene) -> None:
    expected = {
        "fail done": ("completed", 2, None, [(1, 0, False), (2, 0, False)]),
        "defer defer defer": ("completed", 1, None, [(1, n, False) for n in range(4)]),
        "fail defer fail done": ("completed", 3, None, [(1, 0, False), (2, 0, False), (2, 1, False), (3, 1, True)]),
        "fail fatal": ("dead", 2, "fatal error: no", [(1, 0, False), (2, 0, False)]),
        "fail fail fail": (
            "dead",
            3,
            "max attempts (3) exhausted after attempt 3: no",
            [(1, 0, False), (2, 0, False), (3, 0, True)],
        ),
    }
    ids = {script: scene.play.enqueue(scene.database, script) for script in expected}
    await scene.run_all(scene.play)
    results = {script: scene.play.result(scene.database, one) for script, one in ids.items()}
    assert {
        name: (one.outcome, one.attempts, one.error, scene.runs[one.id]) for name, one in results.items()
    } == expected


@pytest.mark.parametrize(("step", "failures", "error"), [("fail_for_long", 1, "no"), ("defer_for_long", 0, None)])
@pytest.mark.parametrize("until", [None, "started"])
async def test_a_job_waits_for_the_end_of_its_pause(
    step: str, failures: int, error: str | None, until: Any, scene: Scene, attempts: list[hooks.Attempt]
) -> None:
    database, unique = scene.database, scene.play.with_options(unique_per_job="u", unique_until=until)
    job_id = unique.enqueue(database, step)
    await scene.run_first_attempt(attempts)
    result = unique.result(database, job_id)
    assert (result.state, result.outcome, result.attempts, result.error) == ("waiting", None, failures, error)
    assert (unique.enqueue(database, "done") == job_id) is (until is None or not failures)
    assert cancel(database, unique.queue, job_id) == "cancelled"
    assert unique.result(database, job_id).outcome == "cancelled"


@pytest.mark.parametrize(("until", "runs"), [(None, 1), ("started", 2)])
async def test_a_running_job_keeps_its_unique_key(until: Any, runs: int, scene: Scene, queue: str) -> None:
    @job(queue)
    def refresh() -> None:
        seen.append(True)
        if len(seen) == 1:
            with psycopg.connect(URL) as connection:
                unique.enqueue(connection)

    seen: list[bool] = []
    unique = refresh.with_options(unique_per_job="u", unique_until=until)
    unique.enqueue(scene.database)
    await scene.run_all(refresh)
    assert len(seen) == runs


async def test_a_flow_continues_after_a_retry_and_a_deferral(scene: Scene) -> None:
    database = scene.database
    flow_id = scene.play.with_flow_options(stop_on_failure=True).open_flow(database, "done")
    scene.play.with_options(flow=flow_id).enqueue_many(database, [{"script": "defer"}, {"script": "fail"}])
    seal_flow(database, flow_id)
    if scene.captured is None:
        async with running(Worker(scene.play)):
            await wait_for(lambda: flow_id in scene.runs)
    await scene.run_all(scene.play)
    assert (scene.play.result(database, flow_id).outcome, flow_state(database, flow_id).counts.completed) == (
        "completed",
        2,
    )


async def test_arguments_are_converted_and_a_surplus_one_keeps_the_job_from_running(scene: Scene, queue: str) -> None:
    @job(queue)
    def refund(amount: Decimal) -> None:
        seen.append(amount)

    seen: list[Decimal] = []
    refund.enqueue(scene.database, Decimal(5))
    if scene.captured is None:
        job_id = job(queue, name="refund")(lambda amount, note: None).enqueue(scene.database, "7", "late")
    else:
        job_id = refund.enqueue(scene.database, Decimal(7))
        scene.captured[1].payload["note"] = "late"
    await scene.run_all(refund)
    result = refund.result(scene.database, job_id)
    assert (seen, result.outcome) == ([Decimal(5)], "dead")
    assert result.error.startswith("decode error: unknown field `note`")
