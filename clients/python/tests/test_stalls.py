"""A worker that cannot work says why, and one that is only busy says nothing."""

import asyncio
import ctypes
import json
import threading
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import psycopg
import pytest

from conftest import running, wait_for
from queen_jobs import Retry, Worker, cancel, job
from queen_jobs._once.pool import NO_ANSWER, Pool, PoolFacts
from queen_jobs._once.shortage import Shortage
from queen_jobs._worker import stalls
from queen_jobs._worker.stalls import Facts, stalls_of

ENDED = PoolFacts(holders=4, ended_holders=4, failure=NO_ANSWER)

VECTORS = Path(__file__).parents[3] / "crates/queen-jobs/vectors"
STALLS = json.loads((VECTORS / "stalls.json").read_text().replace("no answer", NO_ANSWER))
SHORTAGES = json.loads((VECTORS / "shortages.json").read_text())


def describe(stall: stalls.Stall) -> str:
    [kind] = [name.lower() for name, text in vars(stalls).items() if text is stall.template]
    assert stall.is_reported == (kind != "maybe_exhausted")
    return kind + " probe" * stall.fails_probe


@pytest.mark.parametrize("row", STALLS, ids=lambda row: row["title"])
def test_the_reason_for_each_state_of_a_pool(row: dict) -> None:
    given = row.get("facts", [])
    facts = Facts(
        [PoolFacts(**{"idle": 180} | row["pool"])],
        reaches_database="outage" not in given,
        runs_jobs="runs_jobs" in given,
        login_error="no such user" if "login_refused_for" in row else None,
        login_refused_for=row.get("login_refused_for", 0),
    )
    found = ", ".join(map(describe, stalls_of(facts)))
    assert (found or None) == row.get("python", row["stall"])


def test_each_difference_has_its_reason() -> None:
    for row in [*STALLS, SHORTAGES["offer"], *SHORTAGES["cases"]]:
        assert bool(row.keys() & {"python", "typescript", "rust"}) == ("why" in row), row


@pytest.mark.parametrize(("holders", "others"), [(4, 0), (4, 1), (4, 4), (3, 2), (3, 3)])
def test_handlers_may_take_turns_with_the_spare_connection(holders: int, others: int) -> None:
    pool = Pool(Mock(count_waiters=lambda _: others + 1), None)
    pool.asking, pool.holding = {Mock()}, {Mock() for _ in range(holders)}
    assert pool.facts().do_others_wait == (others == holders)


@pytest.mark.parametrize(("age", "expected"), [(0, (True, "refused")), (61, (False, None))])
def test_a_pool_forgets_its_failures(age: int, expected: tuple) -> None:
    pool = Pool(Mock(count_waiters=lambda _: None), None)
    pool.error = "refused"
    pool.starved_at = pool.exhausted_at = time.monotonic() - age
    assert (pool.facts().was_exhausted, pool.facts().failure) == expected


def test_only_what_a_restart_fixes_fails_the_probe() -> None:
    def fails(facts: Facts) -> bool:
        return any(stall.fails_probe for stall in stalls_of(facts))

    refused = Facts(login_error="no such user", login_refused_for=60)
    for facts in (refused, Facts([ENDED])):
        assert fails(facts)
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
    offer = (SHORTAGES["offer"]["pause"], 5)
    for row in SHORTAGES["cases"]:
        shortage = Shortage(row["concurrency"])
        for (now, waited), pause in zip(row["jobs"], row.get("python", row["pauses"]), strict=True):
            assert shortage.pause_after(waited, now) == (offer if pause == "offer" else (pause, 0)), row
        assert (shortage.lasts(row["ends_at"] - 1), shortage.lasts(row["ends_at"])) == (True, False), row
