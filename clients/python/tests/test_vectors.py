"""Jobs in Python are read, run and settled as those of all clients, see `crates/queen-jobs/vectors/README.md`."""

import asyncio
import json
import time
from pathlib import Path
from typing import Any
from uuid import UUID

import psycopg
import pytest

from conftest import BRIEF_WAIT, running, wait_until_settled
from queen_jobs import Deferred, Fatal, JobError, Retry, Worker, current_job, job
from queen_jobs._broker.settlement import DONE, MALFORMED, Settlement
from queen_jobs._broker.statements import Message
from queen_jobs._worker.key_pauses import KeyPauses
from queen_jobs._worker.message import read_job
from queen_jobs._worker.outages import Outages
from queen_jobs._worker.prefetch import Prefetch, in_turns
from queen_jobs._worker.suspects import SUSPECT_LOSSES, count_losses, time_alone

VECTORS = Path(__file__).parents[3] / "crates/queen-jobs/vectors"
SECOND = 0.01
"""The length of a vector's second."""


def load(file: str) -> list[Any]:
    """Return the vectors of a file as parameters."""
    vectors = json.loads((VECTORS / file).read_text())
    return [pytest.param(vector, id=vector["title"]) for vector in vectors]


@pytest.mark.parametrize("vector", load("envelopes.json"))
def test_envelopes_of_all_versions_are_read(vector: dict[str, Any]) -> None:
    message = vector["message"]
    message_id, stored_at_ms = UUID(message["id"]), message["stored_at_ms"]
    counts = (message["failures"], message["deferrals"], 1)
    now_ms = stored_at_ms + 2000
    row = Message(message_id, UUID(int=0), 0, "", UUID(int=0), "q", vector["body"], None, *counts, stored_at_ms, now_ms)
    context = read_job(row)
    if vector["job"] is None:
        assert context.job_type is None
        return
    expected = vector["job"]
    expected["job_id"] = UUID(expected["job_id"])
    expected["age"] = (now_ms - expected.pop("enqueued_at_ms")) / 1000
    assert {name: getattr(context, name) for name in expected} == expected


class Script:
    """The outcomes of a vector that the function has not returned yet, and the attempts so far."""

    def __init__(self, outcomes: list[Any]) -> None:
        self.outcomes = outcomes
        self.runs: list[tuple[int, int, float]] = []
        """Attempt, deferrals, and the time of the start."""
        self.job_ids: set[UUID] = set()

    def next_outcome(self) -> Any:
        """Record an attempt, and return its outcome."""
        context = current_job()
        self.runs.append((context.attempt, context.deferrals, time.monotonic()))
        self.job_ids.add(context.job_id)
        return self.outcomes.pop(0)

    def run(self, n: int) -> None:
        """Do what the vector says."""
        self.end(self.next_outcome())

    async def run_async(self, n: int) -> None:
        """Do what the vector says. Only an async function can be interrupted while it hangs."""
        outcome = self.next_outcome()
        if outcome == "hang":
            await asyncio.Event().wait()
        self.end(outcome)

    def end(self, outcome: Any) -> None:
        """End an attempt."""
        match outcome:
            case {"panic": text}:
                raise IndexError(text)
            case {"fatal": text}:
                raise Fatal(text)
            case {"fail": text, "wait": wait}:
                raise JobError(text, after=wait * SECOND)
            case {"fail": text}:
                raise JobError(text)
            case {"wait": wait}:
                raise Deferred("busy", after=wait * SECOND)
        assert outcome == "ok"


async def check_policy(vector: dict[str, Any], is_async: bool, database: psycopg.Connection, queue: str) -> None:
    """Run a vector with an async function or another one."""
    script = Script(list(vector["outcomes"]))
    function, timeout = (script.run_async, 1) if is_async else (script.run, None)
    fixed = Retry(attempts=3, first_pause=0.001, factor=1, jitter=0)
    three = job(queue, name="three_attempts", retry=fixed, timeout=timeout)(function)
    five = job(queue, name="five_attempts", timeout=timeout)(function)
    item = f'[{{"queue": "{queue}", "payload": {vector["body"]}}}]'
    database.execute("SELECT queen.push_batch(%s::json)", [item])
    async with running(Worker(three, five, unknown_jobs_wait=BRIEF_WAIT)):
        await wait_until_settled(database, queue)

    assert script.outcomes == []
    assert [run[0] for run in script.runs] == vector["attempts"]
    assert [run[1] for run in script.runs] == vector.get("deferrals", [0] * len(script.runs))
    assert len(script.job_ids) <= 1
    for pause, (*_, before), (*_, after) in zip(vector.get("pauses", []), script.runs, script.runs[1:], strict=False):
        assert after - before >= pause * SECOND
    dead_letters = database.execute(
        """SELECT d.reason, d.failure_class, d.error_code, c.headers ->> 'x-attempts', d.payload_text, c.payload_text,
                  c.headers ->> 'x-death-reason'
             FROM queen.dlq(%s) d FULL JOIN queen.messages(%s) c ON true""",
        [queue, queue + ".dead"],
    ).fetchall()
    expected = vector["dead_letter"]
    if expected is None:
        assert dead_letters == []
        return
    [(reason, *rest)] = dead_letters
    # An unexpected exception is Python's panic.
    assert reason.startswith(expected["reason"].replace("panic:", "IndexError:"))
    values = [expected["class"], expected["code"], expected["x-attempts"]]
    assert rest == [*values, vector["body"], vector["body"], reason]


@pytest.mark.parametrize("vector", load("policy.json"))
async def test_jobs_follow_the_policy(vector: dict[str, Any], database: psycopg.Connection, queue: str) -> None:
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(check_policy(vector, True, database, queue))
        # A thread that hangs cannot be interrupted.
        if "hang" not in vector["outcomes"]:
            tasks.create_task(check_policy(vector, False, database, f"{queue}-sync"))


@pytest.mark.parametrize("vector", load("outages.json"))
def test_only_an_outage_keeps_failed_batches_whole(vector: dict[str, Any]) -> None:
    now = 0
    outages = Outages(lambda: now)
    for call in vector["calls"]:
        now += call.get("after", 0)
        alone = {"done": DONE, "dead": MALFORMED, "retry": Settlement("failed")}[call["outcome"]]
        for _ in range(call.get("times", 1)):
            settlement = outages.judge(print, alone, call.get("attempt", 1), is_batch=call["of"] == "batch")
            assert settlement.after == call.get("pause"), call


@pytest.mark.parametrize("vector", load("prefetch.json"))
def test_a_prefetch_follows_the_vectors(vector: dict[str, Any]) -> None:
    prefetch = Prefetch[int]()
    for step in vector["steps"]:
        now = step["ms"] / 1000
        for _ in range(step.get("done", {}).get("jobs", 0)):
            prefetch.note_done(step["done"]["queue"], step["done"]["started_ms"] / 1000)
        assert {queue: prefetch.count(queue, now) for queue in step.get("asks", {})} == step.get("asks", {}), step
        if partitions := step.get("partitions"):
            assert in_turns(list(range(len(partitions))), partitions, step.get("free_slots", 0)) == step["order"], step
        if "keeps" in step:
            prefetch.keep(step["keeps"], now)
        if "pauses" in step:
            assert prefetch.take(step["pauses"].__contains__) == step["pauses"], step
        assert [prefetch.next(now) for _ in step.get("starts", [])] == step.get("starts", []), step
        if "gives_back" in step:
            assert prefetch.take_rest() == step["gives_back"], step
        if "extra_unsettled" in step:
            assert prefetch.extra_unsettled == step["extra_unsettled"], step


@pytest.mark.parametrize("vector", load("key_pauses.json"))
def test_paused_keys_follow_the_vectors(vector: dict[str, Any]) -> None:
    def read(job: str) -> tuple[str, set[str]]:
        queue, *keys = job.split()
        return queue, set(keys)

    unsettled: set[str] = set()
    pauses = KeyPauses[str](unsettled.__contains__)
    for step in vector["steps"]:
        now = step["ms"] / 1000
        if job := step.get("defers"):
            unsettled.add(job)
            pauses.note(job, *read(job), now)
        unsettled.discard(step.get("settles"))
        assert step.get("may_pop") in (None, not pauses.delays_pops(now)), step
        if step.get("begins_pop"):
            pauses.begin_pop()
        assert all(pauses.covers(*read(job)) for job in step.get("gives_back", [])), step
        assert not any(pauses.covers(*read(job)) for job in step.get("starts", [])), step


@pytest.mark.parametrize("vector", load("suspects.json"))
def test_a_suspect_runs_alone_for_longer_after_each_loss(vector: dict[str, Any]) -> None:
    losses = count_losses(vector["deliveries"], vector["failures"])
    assert (time_alone(losses, vector["timeout"]) if losses >= SUSPECT_LOSSES else None) == vector["alone"]
