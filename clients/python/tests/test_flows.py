"""Flows end with one last job that has the counts, in the database and in `capture` alike."""

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID, uuid4

import psycopg
import pytest

from conftest import URL, running, value
from queen_jobs import (
    Context,
    Fatal,
    FlowCounts,
    Worker,
    cancel,
    cancel_flow,
    current_job,
    flow_members,
    flow_state,
    hooks,
    job,
    seal_flow,
)
from queen_jobs.testing import Jobs, capture


class Album:
    """A job for members and a last one, in two queues."""

    def __init__(self, database: psycopg.Connection, queue: str, captured: Jobs | None) -> None:
        @job(f"{queue}-members")
        def member(children: int = 0, fails: bool = False) -> None:
            assert current_job().flow_counts is None
            if fails:
                raise Fatal("broken")
            more = member.with_options(flow=current_job().flow_id)
            more.enqueue_many(database, [{"children": children - 1}] * children)

        @job(queue, keep_result=True)
        async def last(title: str = "") -> FlowCounts | None:
            self.ends.append(current_job())
            return current_job().flow_counts

        self.ends: list[Context] = []
        self.member, self.last, self.database, self.captured = member, last, database, captured
        self.report = last.with_flow_options(stop_on_failure=False)

    async def finish(self, flow_id: UUID) -> Any:
        """Seal and run a flow, and return the counts that its last job has seen."""
        assert [seal_flow(self.database, flow_id) for _ in range(2)] == [True, False]
        if self.captured is None:
            async with running(Worker(self.member, self.last)):
                await asyncio.to_thread(self.last.wait, self.database, flow_id, timeout=60)
        while self.captured:
            with suppress(Fatal):
                await self.captured.arun(scheduled=True)
        return self.last.result(self.database, flow_id).value


@pytest.fixture(params=[nullcontext, capture], ids=["database", "capture"])
def album(request: pytest.FixtureRequest, database: psycopg.Connection, queue: str) -> Iterator[Album]:
    with request.param() as captured:
        yield Album(database, queue, captured)


async def test_members_count_with_any_option_and_outcome(database: psycopg.Connection, album: Album) -> None:
    flow_id, now = album.report.open_flow(database), datetime.now(UTC)
    member = album.member.with_options(flow=str(flow_id))
    for options in [
        {"after": 0.01},
        {"at": now},
        {"key": "k"},
        {"priority": "urgent"},
        {"queue": album.last.queue},
        {"deadline": now + timedelta(1), "headers": {"a": 1}, "correlation_id": "c"},
    ]:
        member.with_options(**options).enqueue_many(database, [{}, {}])
    for options in [
        {"unique_per_job": "v"},
        {"unique_per_job": "u", "unique_until": "started"},
        {"transaction_id": "t"},
    ]:
        assert len({member.with_options(**options).enqueue(database) for _ in range(2)}) == 1
    member.enqueue(database, fails=True)
    # The second one replaces the first.
    for _ in range(2):
        later = member.with_options(after=3600, unique_per_job="later").enqueue(database)
    assert cancel(database, member.queue, later) == "cancelled"
    member.with_options(flow=None).enqueue(database)
    state = flow_state(database, flow_id)
    assert (state.name, state.state, state.counts.total, state.sealed_at) == ("last", "open", 21, None)
    assert album.last.result(database, flow_id).state == "scheduled"
    counts = await album.finish(flow_id)
    assert counts == FlowCounts(total=21, completed=18, dead=1, cancelled=2)
    state = flow_state(database, flow_id)
    assert (state.state, state.unfinished, state.counts, len(album.ends)) == ("finished", 0, counts, 1)
    assert state.created_at <= state.sealed_at <= state.ended_at


async def test_members_add_members_and_flows_nest(database: psycopg.Connection, album: Album) -> None:
    outer = album.report.open_flow(database, "outer")
    inner, dropped = (album.last.with_options(flow=outer).open_flow(database, one) for one in ("inner", "dropped"))
    album.member.with_options(flow=inner).enqueue(database, children=3)
    assert cancel(database, album.last.queue, dropped) == "cancelled"
    seal_flow(database, inner)
    seal_flow(database, dropped)
    assert await album.finish(outer) == FlowCounts(total=2, completed=1, cancelled=1)
    assert [(one.payload["title"], one.flow_id) for one in album.ends] == [("inner", outer), ("outer", None)]
    assert album.ends[0].flow_counts == FlowCounts(total=16, completed=16)
    assert (flow_state(database, inner).parent_id, flow_state(database, dropped).state) == (outer, "cancelled")


async def test_an_empty_flow_ends_with_the_options_of_its_job(database: psycopg.Connection, album: Album) -> None:
    last = album.last.with_flow_options(name="Rome").with_options(key="k", headers={"a": 1}, correlation_id="c")
    hook = hooks.before_enqueue(lambda new: new.headers.update(b=2))
    try:
        flow_id = last.open_flow(database, "é😀")
    finally:
        hooks.remove(hook)
    assert await album.finish(flow_id) == FlowCounts()
    [end] = album.ends
    assert (end.job_id, end.payload, end.correlation_id) == (flow_id, {"title": "é😀"}, "c")
    assert (end.headers["a"], end.headers["b"], flow_state(database, flow_id).name) == (1, 2, "Rome")
    if album.captured is None:
        assert value(database, "SELECT partition FROM queen.messages(%s)", last.queue) == "k"
    for wrong, text in [(flow_id, "has finished"), (uuid4(), "there is no flow")]:
        for call in (album.member.with_options(flow=wrong).enqueue, last.with_options(flow=wrong).open_flow):
            with pytest.raises((psycopg.Error, ValueError), match=text):
                call(database)
    assert flow_state(database, uuid4()) is None


async def test_a_flow_can_wait_for_one_group(database: psycopg.Connection, queue: str) -> None:
    album = Album(database, queue, None)
    await Worker(album.member, group="asleep").declare(URL)
    flow_id = album.report.with_flow_options(group="__QUEUE_MODE__").open_flow(database)
    for deadline in (None, datetime(2020, 1, 1, tzinfo=UTC)):
        album.member.with_options(flow=flow_id, deadline=deadline).enqueue(database)
    assert await album.finish(flow_id) == FlowCounts(total=2, completed=1, expired=1)


def test_what_a_flow_cannot_obey_is_refused(database: psycopg.Connection, queue: str) -> None:
    task = job(queue)(lambda: None)
    for name, given in {"after": 0, "at": datetime.now(UTC), "unique_per_job": "u", "transaction_id": "t"}.items():
        with pytest.raises(ValueError, match=f"cannot have `{name}`"):
            task.with_options(**{name: given}).open_flow(database)
    with pytest.raises(ValueError, match="must be a UUID"):
        task.with_options(flow="Rome")
    with pytest.raises(ValueError, match="option `flow`"):
        task.with_options(flow=uuid4()).add_cron("nightly", "@daily")
    odd = Context(headers={"x-queen-flow": 7, "x-queen-flow-counts": "many"})
    assert (odd.flow_id, odd.flow_counts) == (None, None)


async def test_a_flow_lists_its_members_and_is_cancelled_whole(album: Album) -> None:
    database, last = album.database, album.report.with_flow_options(keep_members=True)
    flow_id = last.open_flow(database)
    ids = album.member.with_options(flow=flow_id).enqueue_many(database, [{"fails": True}, {}])
    await album.finish(flow_id)
    assert [(one.id, one.outcome) for one in flow_members(database, flow_id)] == [
        (ids[0], "dead"),
        (ids[1], "completed"),
    ]

    flow_id = last.open_flow(database)
    album.member.with_options(flow=last.with_options(flow=flow_id).open_flow(database)).enqueue(database)
    assert cancel_flow(database, flow_id).cancelled == 3
    assert [one.outcome for one in flow_members(database, flow_id)] == ["cancelled"]


async def test_the_last_job_runs_only_after_success(album: Album) -> None:
    database, queue = album.database, album.member.queue
    failed, cancelled, debounced = (album.last.open_flow(database) for _ in range(3))
    album.member.with_options(flow=failed).enqueue(database, fails=True)
    later = album.member.with_options(after=3600, unique_per_job="later")
    replaced = later.with_options(flow=cancelled).enqueue(database)
    later.enqueue(database)
    assert cancel(database, queue, replaced) == "cancelled"
    later.with_options(flow=debounced).enqueue(database)
    later.with_options(after=0.01).enqueue(database)
    seal_flow(database, failed)
    seal_flow(database, cancelled)
    assert await album.finish(debounced) == FlowCounts(total=1, completed=1)
    # The tests' server has no background worker, so members are counted only while a worker runs.
    async with running(Worker(album.member, album.last)) if album.captured is None else nullcontext():
        await counted(database, failed, cancelled)
    assert [flow_state(database, one).state for one in (failed, cancelled)] == ["sealed", "cancelled"]
    assert (flow_state(database, failed).counts.dead, len(album.ends)) == (1, 1)


async def counted(database: psycopg.Connection, *flow_ids: UUID) -> None:
    """Wait until the broker has counted all members of the flows."""
    async with asyncio.timeout(60):
        while any(flow_state(database, one).unfinished for one in flow_ids):
            await asyncio.sleep(0.05)


async def test_a_member_fails_if_the_last_job_needs_a_result_that_is_too_large(album: Album, queue: str) -> None:
    @job(f"{queue}-pages", keep_result=True)
    def render() -> str:
        return "x" * 70_000

    database = album.database
    flows = [last.open_flow(database) for last in (album.last.with_flow_options(stop_on_failure=True), album.last)]
    ids = [render.with_options(flow=one).enqueue(database) for one in flows]
    if album.captured is None:
        async with running(Worker(render)):
            await counted(database, *flows)
    while album.captured:
        with suppress(Fatal):
            await album.captured.arun()
    needed, spare = (render.result(database, one) for one in ids)
    assert (needed.outcome, spare.outcome) == ("dead", "completed")
    assert "65536 bytes" in needed.error
