"""The examples in the documents work."""

import os
import re
import subprocess
import sys
import tomllib
from importlib.metadata import version
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import psycopg
import pytest

from conftest import URL, running, value, wait_until_settled
from queen_jobs import Worker

ROOT = Path(__file__).parents[3]
README = "clients/python/README.md"


def examples(page: str) -> list[str]:
    """Return the Python code blocks of a page."""
    return re.findall(r"^```python\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


@pytest.mark.parametrize(
    ("page", "output"), [(README, ["Hello, Ada!", "Hello, Grace!"]), ("docs/guides/jobs.md", ["to ada@example.com"])]
)
def test_example_programs_run(page: str, output: list[str]) -> None:
    environment = {**os.environ, "DATABASE_URL": URL, "PYTHONUNBUFFERED": "1"}
    program = examples(page)[0]
    arguments = [sys.executable, "-c", program]
    with subprocess.Popen(arguments, env=environment, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        # Jobs run in threads, and `print` writes a text and its newline separately.
        printed = "".join(process.stdout.readline() for _ in output).replace("\n", "")
        assert printed in ("".join(output), "".join(reversed(output)))
        process.terminate()
    assert process.returncode == 0


async def test_example_functions_run(database: psycopg.Connection) -> None:
    database.execute("DROP TABLE IF EXISTS customer, account")
    database.execute("CREATE TABLE customer (email text)")
    database.execute("CREATE TABLE account AS SELECT 'Ada' AS owner, 5 AS cents")
    names: dict[str, Any] = {"__name__": "example"}
    for example in examples(README):
        exec(example, names)
    names["sign_up"](database, "ada@example.com")
    names["book"].enqueue(database, "Ada", cents=7)
    async with running(Worker(names["welcome"], names["book"])):
        await wait_until_settled(database, "emails")
        await wait_until_settled(database, "payments")
    assert value(database, "SELECT cents FROM account") == 12
    assert value(database, "SELECT count(*) FROM queen.timer") == 1


def test_the_wheel_contains_the_types(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", str(tmp_path)]
    subprocess.run([*command, ROOT / "clients/python"], check=True)
    [wheel] = tmp_path.iterdir()
    assert "queen_jobs/py.typed" in ZipFile(wheel).namelist()


def test_all_packages_have_the_same_version() -> None:
    cargo = tomllib.loads((ROOT / "Cargo.toml").read_text())
    assert version("queen-jobs") == cargo["workspace"]["package"]["version"]
