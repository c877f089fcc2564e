from datetime import date

import psycopg
import pytest
from queen_jobs import (
    Fatal,
    FlowCounts,
    NoResultError,
    Worker,
    current_job,
    flow_state,
    job,
    job_result,
    seal_flow,
    wait_job,
)
from queen_jobs.testing import capture
from support import URL, column, db, running


@job("results", keep_result=True)
def day(n: int) -> date:
    current_job().progress({"day": n})
    if n == 0:
        raise Fatal("no such day")
    if n == 2:
        day.with_options(flow=current_job().flow_id).enqueue(db, 3)
        current_job().complete(db, result=date(2030, 1, n))
    return date(2030, 1, n)


@job("results", keep_result=True, cron="0 0 29 2 *", skip_if_unfinished=True)
async def count() -> FlowCounts | None:
    return current_job().flow_counts


async def test_results_and_flows():
    outer = count.open_flow(db)
    report = count.with_flow_options(name="days", group="__QUEUE_MODE__", stop_on_failure=False)
    inner = report.with_options(flow=outer).open_flow(db)
    dead, first, second = day.with_options(flow=inner).enqueue_many(db, [{"n": n} for n in range(3)])
    assert [seal_flow(db, one) for one in (outer, inner, inner)] == [True, True, False]
    with pytest.raises(TimeoutError):
        day.wait(db, first, timeout=0)
    async with running(Worker(day, count)), await psycopg.AsyncConnection.connect(URL) as connection:
        assert (await count.wait(connection, outer, timeout=120)).value == FlowCounts(total=1, completed=1)
        assert column("SELECT skips_if_unfinished FROM queen.schedules WHERE queue = 'results'") == [True]
    state = flow_state(db, inner)
    assert (state.name, state.state, state.parent_id, state.unfinished) == ("days", "finished", outer, 0)
    assert state.counts == count.result(db, inner).value == FlowCounts(total=4, completed=3, dead=1)
    result = day.result(db, first, group="__QUEUE_MODE__")
    assert (result.value, result.progress, result.attempts) == (date(2030, 1, 1), {"day": 1}, 1)
    assert wait_job(db, "results", second).value == "2030-01-02"
    result = job_result(db, "results", dead)
    assert (result.state, result.outcome, result.has_value) == ("ended", "dead", False)
    with pytest.raises(NoResultError):
        _ = result.value


def test_capture_has_results_and_flows():
    with capture() as jobs:
        flow_id = count.open_flow(db)
        day.with_options(flow=flow_id).enqueue(db, 2)
        seal_flow(db, flow_id)
        assert jobs.run() == 3
        assert count.wait(db, flow_id).value == FlowCounts(total=2, completed=2)
