"""Programs for version 0.1.0 run unchanged, and so do the jobs that it has stored.

The layer libraries tests the later releases.
"""

import os
import subprocess
import sys
from pathlib import Path

import psycopg
import pytest

from conftest import ORIGINAL, URL, pin_defaults, running, value, wait_for, wait_until_settled
from queen_jobs import Worker, current_job, job
from test_documents import check_functions, check_program, examples

ARCHIVE = Path(__file__).parents[3] / "tests/releases/0.1.0/libraries.tar.gz"

OLD_PROGRAM = """
import asyncio, sys, psycopg, queen_jobs
from queen_jobs import Fatal, Worker, current_job, job

assert not hasattr(queen_jobs, "job_state")
_, url, queue = sys.argv
database = psycopg.connect(url, autocommit=True)

@job(queue)
def book(n, text="default"):
    assert current_job().first_time(database)
    raise Fatal("booked, but not reported")

async def until_dead():
    while not database.execute("SELECT FROM queen.dlq(%s)", [queue]).rowcount:
        await asyncio.sleep(0.01)

book.enqueue(database, 1)
asyncio.run(Worker(book).run_until(url, until_dead()))
book.with_options(correlation_id="c", headers={"h": 1}).enqueue(database, 2, text="é")
book.with_options(after=0).enqueue(database, 3)
book.with_options(after=3600, unique="u").enqueue(database, 4)
"""


@pytest.fixture
def old_package(tmp_path: Path) -> Path:
    subprocess.run(["tar", "-xzf", ARCHIVE, "-C", tmp_path], check=True)
    return tmp_path / "clients/python"


def test_the_old_example_program_runs(old_package: Path) -> None:
    check_program(examples(old_package / "README.md")[0], ["Hello, Ada!", "Hello, Grace!"])


async def test_the_old_example_functions_run(database: psycopg.Connection, old_package: Path) -> None:
    await check_functions(database, examples(old_package / "README.md"))


async def test_what_the_old_library_has_stored_still_counts(
    database: psycopg.Connection, queue: str, old_package: Path
) -> None:
    pin_defaults(database, ORIGINAL, "The workers of the libraries of 0.1.0 do not set up a queue")
    run_old_program(old_package, queue)
    seen = {}

    @job(queue)
    def book(n: int, text: str = "default") -> None:
        context = current_job()
        seen[n] = (text, context.correlation_id, context.headers.get("h"), context.first_time(database))

    database.execute("SELECT queen.dlq_move_v1(id) FROM queen.dlq(%s)", [queue])
    book.with_options(after=0, unique="u").enqueue(database, 5)
    async with running(Worker(book)):
        await wait_for(lambda: len(seen) == 4)
        await wait_until_settled(database, queue)
    new = ("default", None, None, True)
    assert seen == {1: ("default", None, None, False), 2: ("é", "c", 1, True), 3: new, 5: new}
    assert value(database, "SELECT count(*) FROM queen.timers WHERE queue = %s", queue) == 0


def run_old_program(old_package: Path, queue: str) -> None:
    environment = {**os.environ, "PYTHONPATH": f"{old_package}/src"}
    subprocess.run([sys.executable, "-c", OLD_PROGRAM, URL, queue], env=environment, check=True, timeout=120)
