"""What others can learn about jobs and workers."""

import asyncio
import os
import socket
from importlib.metadata import version
from typing import Any

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from conftest import URL, retrying_jobs, running, value, wait_for, wait_until_settled
from queen_jobs import Fatal, Retry, Worker, cancel, current_job, job, job_state
from queen_jobs.testing import capture

WORKERS = "FROM queen.workers WHERE queues = ARRAY[%s::text]"


async def test_a_producer_sees_each_state_of_a_job(database: psycopg.Connection, queue: str) -> None:
    seen = []

    @job(queue)
    def task(*, fails: bool) -> None:
        seen.append(job_state(database, queue, current_job().job_id))
        if fails:
            raise Fatal("no")

    def enqueue() -> list[Any]:
        later = task.with_options(after=3600)
        ids = [one.enqueue(database, fails=fails) for one, fails in [(task, False), (task, True), *[(later, True)] * 2]]
        cancel(database, queue, ids[3])
        assert states(ids) == ["waiting", "waiting", "scheduled", "unknown"]
        return ids

    def states(ids: list[Any]) -> list[str]:
        return [job_state(producer, queue, job_id) for job_id in ids]

    with psycopg.connect(make_conninfo(URL, options="-c role=queen_producer"), autocommit=True) as producer:
        ids = enqueue()
        async with running(Worker(task)):
            await wait_until_settled(database, queue)
        assert states(ids) == ["done", "dead", "scheduled", "unknown"]
        async with await psycopg.AsyncConnection.connect(URL) as other:
            assert await job_state(other, queue, f" {ids[0]}\n", group="__QUEUE_MODE__") == "done"
        with capture() as jobs:
            ids = enqueue()
            with pytest.raises(Fatal):
                jobs.run()
            assert states(ids) == ["done", "dead", "scheduled", "unknown"]
    assert seen == ["running"] * 4


async def test_an_attempt_that_is_retried_reports_its_error(database: psycopg.Connection, queue: str) -> None:
    @job(queue, retry=Retry(first_pause=300))
    def invoice() -> None:
        raise KeyError("rate")

    invoice.enqueue(database)
    async with running(Worker(invoice)):
        await wait_for(lambda: retrying_jobs(database, queue))
    [failed] = retrying_jobs(database, queue)
    assert (failed["jobType"], failed["error"]) == ("invoice", "KeyError: 'rate'")
    assert 'raise KeyError("rate")' in failed["traceback"]


async def test_workers_report_their_leases_and_their_stop(
    database: psycopg.Connection, queue: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("queen_jobs._worker.heartbeat.PERIOD", 0.02)
    monkeypatch.setattr("queen_jobs._worker.heartbeat.LAST_REPORT_TIME", 60)
    monkeypatch.setattr("queen_jobs._worker.heartbeat._numbers", {})
    may_end = asyncio.Event()

    @job(queue)
    async def task() -> None:
        await may_end.wait()

    task.enqueue(database)
    async with running(Worker(task, concurrency=3)), running(Worker(task, concurrency=3)):
        await wait_for(lambda: value(database, f"SELECT count(*) = 2 AND sum(running) = 1 {WORKERS}", queue))
        may_end.set()
    rows = database.execute(f"SELECT name, library, concurrency, running, state {WORKERS} ORDER BY 1", [queue])
    name, rest = f"{socket.gethostname()} {os.getpid()}", (f"python {version('queen-jobs')}", 3, 0, "stopped")
    assert rows.fetchall() == [(name, *rest), (f"{name}/2", *rest)]


async def test_reports_that_fail_are_logged_once_and_stop_no_job(
    database: psycopg.Connection, queue: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("queen_jobs._worker.heartbeat.PERIOD", 0.02)
    task = job(queue)(lambda: None)
    with psycopg.connect(URL) as other:
        other.execute("LOCK queen.worker_report")
        async with running(Worker(task)):
            await wait_for(lambda: "cannot report this worker" in caplog.text)
            done = task.enqueue(database)
            await wait_for(lambda: job_state(database, queue, done) == "done")
    assert caplog.text.count("cannot report this worker") == 1
