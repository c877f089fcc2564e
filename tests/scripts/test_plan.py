"""CI skips a part only if it has passed on this machine with the same inputs."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
INPUTS = """
[groups]
library = ["library/"]
[parts]
first = ["@library", "first.txt", "guide.txt"]
"first/narrow" = ["first.txt"]
second = ["@library", "second/"]
"""
PROGRAMS = ["rustc", "cc", "node", "dpkg-query", "uname"]
BOTH = ["first", "second"]


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    folder = tmp_path / "checkout"
    for file in [".ci/passed.py", "scripts/plan.sh", "scripts/steps.sh", "scripts/pg-config.sh"]:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / file, folder / file)
    monkeypatch.chdir(folder)
    for name in [name for name in os.environ if name.startswith(("QUEEN_", "GIT_"))]:
        monkeypatch.delenv(name)
    for program in PROGRAMS:
        write(tmp_path / "bin" / program, "#!/bin/sh\necho 1\n")
        (tmp_path / "bin" / program).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}")
    write(".ci/inputs.toml", INPUTS)
    for file in ["library/code", "first.txt", "guide.txt", "second/test", "Cargo.lock"]:
        write(file)
    write(".gitignore", "target/\n")
    commit = "git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm First"
    subprocess.run(commit, shell=True, check=True)


def write(file, text="old"):
    Path(file).parent.mkdir(exist_ok=True)
    Path(file).write_text(text)


def ci(first="true", second="true", option=""):
    script = f"""
        set -euo pipefail; source scripts/steps.sh; source scripts/plan.sh
        export QUEEN_PLAN=$(mktemp -d -p ..)
        python3 .ci/passed.py plan "$QUEEN_PLAN" ../records {option}
        first() {{ {first}; }}; second() {{ {second}; }}
        part_step first first first; part_step second second second; finish_steps"""
    # A job in the background inherits that SIGINT is ignored.
    command = ["env", "--default-signal", "bash", "-c", script]
    return subprocess.run(command, capture_output=True, text=True, timeout=100, start_new_session=True)


def parts_that_run(**commands):
    return re.findall(r"(?m)^=== (\w+)$", ci(**commands).stdout)


def test_a_second_run_skips_what_has_passed_and_says_why():
    assert parts_that_run() == BOTH
    result = ci(first="false", second="false")
    assert result.returncode == 0
    assert re.search(r"skip +second: its \d+ files and the programs are as when it passed here, on 20", result.stdout)


def test_another_clone_of_the_same_content_skips_too(monkeypatch):
    ci()
    subprocess.run(["git", "clone", "-q", ".", "../clone"], check=True)
    monkeypatch.chdir("../clone")
    assert parts_that_run() == []


@pytest.mark.parametrize(
    ("change", "parts"),
    [
        ("echo new >first.txt", ["first"]),
        ("echo new >second/uncommitted", ["second"]),
        ("rm second/test", ["second"]),
        ("mv second/test second/renamed", ["second"]),
        ("chmod +x second/test", ["second"]),
        ("echo new >library/code", BOTH),
        ("echo new >Cargo.lock", BOTH),
        ("echo new >unknown", BOTH),
        ("echo >>.ci/inputs.toml", BOTH),
        ("touch first.txt; mkdir target; echo new >target/ignored", []),
    ],
)
def test_a_change_repeats_the_parts_that_read_it(change, parts):
    ci()
    subprocess.run(change, shell=True, check=True)
    assert parts_that_run() == parts


@pytest.mark.parametrize("program", PROGRAMS)
def test_another_program_repeats_everything(program, tmp_path):
    ci()
    write(tmp_path / "bin" / program, "#!/bin/sh\necho 2\n")
    assert parts_that_run() == BOTH


def test_a_run_of_some_tests_does_not_count_for_all(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("QUEEN_TEST_FILTER", "pause")
        ci()
    assert parts_that_run() == BOTH


ENDS = {
    "failed": "false",
    "exited": "exit 3",
    "Ctrl+C": "kill -INT 0; sleep 50",
    "terminated": "kill -TERM 0; sleep 50",
    "killed": "kill -KILL 0",
    "step killed": "kill -KILL $BASHPID",
}


@pytest.mark.parametrize("end", ENDS.values(), ids=ENDS.keys())
@pytest.mark.parametrize("has_passed_before", [False, True])
def test_only_the_part_that_has_failed_or_was_interrupted_runs_again(end, has_passed_before):
    if has_passed_before:
        ci()
    assert ci(second=end, option="--all").returncode != 0
    assert parts_that_run() == ["second"]


def test_a_late_failure_takes_back_the_records_of_its_run():
    ci(second="forget_this_run; false")
    assert parts_that_run() == BOTH


def test_a_part_that_reaches_its_time_limit_runs_again(monkeypatch):
    monkeypatch.setenv("QUEEN_STEP_LIMIT", "1s")
    assert "time limit" in ci(second="sleep 50").stdout
    assert "second" in parts_that_run()


def test_a_part_runs_again_if_an_input_was_different_for_a_while():
    assert ci(first="echo new >second/test", second="git checkout -q second").returncode == 0
    assert parts_that_run() == ["second"]


def test_a_part_runs_again_if_another_extension_was_installed_meanwhile(tmp_path, monkeypatch):
    write(tmp_path / "pg_config", f"#!/bin/sh\necho {tmp_path}\n")
    (tmp_path / "pg_config").chmod(0o755)
    write(tmp_path / "queen.so")
    monkeypatch.setenv("PG_CONFIG", str(tmp_path / "pg_config"))
    note = "QUEEN_INSTALLATION=$(installation)"
    assert ci(first=note, second=f"{note}; touch ../new.so; mv ../new.so ../queen.so").returncode == 0
    assert parts_that_run() == ["second"]


def test_cases_with_fewer_inputs_are_left_out_of_their_layer_until_it_fails_with_them():
    says = 'echo "without: $(passed_cases_of first)."'
    assert "without: ." in ci(first=says).stdout
    write("guide.txt", "new")
    output = ci(first=says).stdout
    assert "without: narrow." in output
    assert "SKIPPED: first, cases of narrow: " in output
    write("first.txt", "new")
    ci(first="false")
    assert "without: ." in ci(first=says).stdout
