"""A worker that cannot work says why, and one that is only busy says nothing."""

import asyncio
import ctypes
import threading
from dataclasses import replace

import psycopg
import pytest

from conftest import running, wait_for
from queen_jobs import Retry, Worker, cancel, job
from queen_jobs._once.pool import PoolFacts
from queen_jobs._once.shortage import Shortage
from queen_jobs._worker import stalls
from queen_jobs._worker.defaults import Defaults
from queen_jobs._worker.stalls import Facts, stalls_of

OLD, NEW = Defaults(), Defaults(once_leaves_connection=True, stalls_fail_probe=True)
FULL = PoolFacts(size=4, holders=4, is_full=True, other_waiters=0, since_change=180)
HIDDEN = replace(FULL, size=None, other_waiters=None)
ENDED = PoolFacts(ended_holders=4, since_starvation=1)

POOLS = {
    "unused": (PoolFacts(since_change=180), None),
    "long handlers": (FULL, None),
    "a pool of one": (replace(FULL, size=1, holders=1), None),
    "a short wait": (replace(FULL, other_waiters=4, since_change=9), None),
    "a long wait": (replace(FULL, other_waiters=4), stalls.EXHAUSTED),
    "one caller beside busy handlers": (replace(FULL, other_waiters=1), None),
    "turns with the spare": (replace(FULL, holders=3, other_waiters=2), None),
    "the spare is gone": (replace(FULL, holders=3, other_waiters=3), stalls.EXHAUSTED),
    "a spare, and hidden waiters": (replace(FULL, holders=3, other_waiters=None), None),
    "a handler has given up": (PoolFacts(since_exhaustion=1), stalls.EXHAUSTED),
    "hidden and full": (HIDDEN, stalls.MAYBE_EXHAUSTED),
    "hidden and busy": (replace(HIDDEN, since_change=59), None),
    "hidden with room": (replace(HIDDEN, is_full=False), None),
    "ended attempts hold all": (ENDED, stalls.HELD_BY_ENDED),
    "ended attempts hold some": (PoolFacts(ended_holders=1), None),
    "refused": (replace(ENDED, error="refused"), stalls.NO_CONNECTION),
    "refused long ago": (PoolFacts(since_starvation=61, error="refused"), None),
}


@pytest.mark.parametrize(("pool", "reason"), POOLS.values(), ids=POOLS)
def test_the_reason_for_each_state_of_a_pool(pool: PoolFacts, reason: str | None) -> None:
    found = [(stall.template, stall.is_reported) for stall in stalls_of(Facts([pool]), NEW)]
    assert found == ([(reason, reason != stalls.MAYBE_EXHAUSTED)] if reason else [])


def test_only_what_a_restart_fixes_fails_the_probe() -> None:
    def fails(facts: Facts, defaults: Defaults = NEW) -> bool:
        return any(stall.fails_probe for stall in stalls_of(facts, defaults))

    refused = Facts(login_error="no such user", login_refused_for=60)
    for facts in (refused, Facts([ENDED])):
        assert (fails(facts), fails(facts, OLD)) == (True, False)
    assert not fails(replace(refused, runs_jobs=True))
    assert not fails(replace(refused, login_refused_for=59))
    assert not fails(Facts([ENDED], reaches_database=False))


async def test_a_stuck_slot_is_logged_once(
    database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stalls, "CHECK_INTERVAL", 0.01)
    monkeypatch.setattr(stalls, "STALL_TIME", 0)
    gate = threading.Event()
    hang = job(queue, name="hang", timeout=0.01, retry=Retry(attempts=1))(lambda: gate.wait(60))
    async with running(Worker(hang)):
        for _ in range(2):
            line = f"job {hang.enqueue(database)} (hang) still holds a worker slot"
            await wait_for(lambda line=line: line in caplog.text)
        gate.set()
    assert caplog.text.count("still holds a worker slot") == 2


@pytest.mark.parametrize(("lease", "blames_the_gil"), [(1, True), (600, False)])
async def test_the_gil_is_named_for_a_lease_that_has_run_out_but_not_for_a_cancel(
    lease: int, blames_the_gil: bool, database: psycopg.Connection, queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    @job(queue)
    async def parse() -> None:
        await asyncio.to_thread(ctypes.PyDLL(None).usleep, 1_600_000)
        cancel(database, queue, job_id)
        await asyncio.sleep(60)

    job_id = parse.enqueue(database)
    async with running(Worker(parse, lease=lease, grace=0)):
        await wait_for(lambda: ("hold the GIL" if blames_the_gil else "is interrupted") in caplog.text)
    assert ("--processes" in caplog.text) == blames_the_gil


def test_jobs_without_a_connection_are_offered_once_a_minute_and_otherwise_make_room() -> None:
    shortage = Shortage(1)
    for now, waited, pause in [(0, 1, 1), (1, 1, 1), (10, 1, 20), (20, 30, 60), (60, 1, 1), (79, 200, 300)]:
        assert shortage.pauses_after(waited, now) == (pause, 5 if pause == 1 else 0)
    assert (shortage.lasts(400), shortage.lasts(500)) == (True, False)
