"""The import paths and the stored names of all releases stay, wherever their code is."""

import ast
import pickle
import re
import subprocess
import sys
import tarfile
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from unittest import mock

import pytest

import queen_jobs
from queen_jobs._values.returned import KeptResult
from queen_jobs._worker import main_loop, slots
from queen_jobs._worker.settlement import settle

RELEASES = Path(__file__).parents[3] / "tests/releases"


def modules_of(archive: Path) -> dict[str, ast.Module]:
    with tarfile.open(archive) as files:
        paths = (re.fullmatch(r".*/src/queen_jobs/([a-z]\w*)\.py", name) for name in files.getnames())
        modules = {f"queen_jobs.{path[1]}": ast.parse(files.extractfile(path[0]).read()) for path in paths if path}
    assert modules
    return modules


def names_in(node: ast.AST) -> list[str]:
    match node:
        case ast.ClassDef(name=name) | ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.Name(id=name):
            return [name]
        case ast.Module(body=parts) | ast.Assign(targets=parts) | ast.Tuple(elts=parts):
            return [name for part in parts for name in names_in(part)]
        case ast.AnnAssign(target=target):
            return names_in(target)
        case ast.ImportFrom(names=names):
            return [one.name for one in names if one.name == one.asname]
    return []


def test_the_modules_of_all_releases_can_be_imported() -> None:
    for archive in RELEASES.glob("*/libraries.tar.gz"):
        for path in modules_of(archive):
            assert import_module(path).__name__ == path


def test_modules_keep_their_names_and_exceptions_their_paths() -> None:
    for path, source in modules_of(RELEASES / "0.5.0/libraries.tar.gz").items():
        module = import_module(path)
        for name in names_in(source):
            member = getattr(module, name, None) if name.startswith("_") else getattr(module, name)
            if isinstance(member, type) and issubclass(member, BaseException):
                assert (member.__module__, member.__qualname__) == (path, name)
                assert pickle.loads(pickle.dumps(member)) is member
            if name == "logger":
                assert member.name == "queen_jobs"


@pytest.mark.parametrize(
    ("path", "home", "name"),
    [
        ("loop.WAIT_TIME", main_loop, "WAIT_TIME"),
        ("places.STUCK_TIME", slots, "STUCK_TIME"),
        ("loop.Places", main_loop, "Slots"),
    ],
)
def test_a_patch_of_a_released_path_reaches_the_code_and_is_undone(path, home, name) -> None:
    before = getattr(home, name)
    with mock.patch(f"queen_jobs.{path}") as patched:
        assert getattr(home, name) is patched
    assert getattr(home, name) is before


def test_the_name_outlasts_a_patch_of_pytest() -> None:
    before = queen_jobs.attempt.ABANDON_TIME
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr("queen_jobs.attempt.ABANDON_TIME", 0)
        assert queen_jobs._worker.attempt.ABANDON_TIME == 0
    assert queen_jobs._worker.attempt.ABANDON_TIME is before


def test_an_alias_is_made_at_its_first_use() -> None:
    program = """
import sys, queen_jobs
assert not {"queen_jobs.loop", "queen_jobs._worker.command"} & sys.modules.keys()
assert queen_jobs.loop.WAIT_TIME
from queen_jobs.command import *
assert serve"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_unknown_names_stay_unknown() -> None:
    assert find_spec("queen_jobs.missing") is None
    assert not any(hasattr(module, "missing") for module in (queen_jobs, queen_jobs.loop, queen_jobs.policy))


def test_frames_of_all_private_folders_count_as_those_of_the_library() -> None:
    with pytest.raises(TypeError) as raised:
        queen_jobs.cancel(None, "q", "")
    error = raised.value.with_traceback(raised.tb.tb_next)
    assert settle(error, 1, queen_jobs.Retry()).traceback.startswith("TypeError")
    assert "cannot have a value of the type object" in KeptResult.of(object()).problem
