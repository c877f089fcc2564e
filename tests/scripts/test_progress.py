"""What a person sees who waits for `make up` or `make test`."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def run(commands, *, on_terminal=True, **variables):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("QUEEN_")}
    environment |= {"CI": "", "TERM": "xterm", "SHELL": "/bin/bash", **variables}
    script = f"set -euo pipefail; source scripts/progress.sh; {commands}"
    program = ["script", "--quiet", "--return", "/dev/null"] if on_terminal else ["bash"]
    result = subprocess.run(
        [*program, "-c", script], cwd=ROOT, env=environment, input=b"", capture_output=True, timeout=200, check=False
    )
    return result.returncode, (result.stdout + result.stderr).decode(errors="replace")


def test_only_a_failed_step_shows_its_output_and_the_log_has_all(tmp_path):
    steps = "step good echo quiet; step bad sh -c 'seq 3000; echo cause >&2; exit 1'; step last echo 'NOT RUN: x'"
    status, shown = run(f"(source scripts/steps.sh; {steps}; finish_steps) 2>&1 | show_progress {tmp_path}/log")
    assert status == 1
    assert "quiet" not in shown
    assert "".join(f"{n}\r\n" for n in range(1, 3001)) + "cause\r\n" in shown
    for line in ["ok      good", "FAILED  bad", "NOT RUN: x", "FAILED  in all"]:
        assert line in shown
    assert "=== good\nquiet\n" in (tmp_path / "log").read_text()


@pytest.mark.parametrize("options", [{"on_terminal": False}, {"QUEEN_VERBOSE": "1"}, {"TERM": "dumb"}])
def test_all_output_is_shown_where_no_line_can_be_redrawn(options):
    status, shown = run("show_step only echo text", **options)
    assert status == 0
    assert "text" in shown
    assert "\x1b" not in shown


@pytest.mark.parametrize("end", ["false", "exit 3"])
def test_a_failed_step_ends_its_script_and_shows_an_unfinished_line(end):
    status, shown = run(f"fail() {{ printf cause; {end}; }}; show_step only fail; echo later")
    assert status != 0
    assert "cause" in shown
    assert "later" not in shown


def test_a_failure_in_another_encoding_is_shown():
    _, shown = run(r"fail() { printf 'cause \351\n'; false; }; show_step only fail", LC_ALL="C.UTF-8")
    assert "cause" in shown


def test_cargo_shows_how_far_its_build_and_its_tests_are(tmp_path):
    pause = "std::thread::sleep(std::time::Duration::from_secs(4))"
    (tmp_path / "Cargo.toml").write_text('package = { name = "slow", edition = "2024" }\nlib.path = "lib.rs"\n')
    (tmp_path / "build.rs").write_text(f"fn main() {{ {pause} }}")
    (tmp_path / "lib.rs").write_text(f"#[test] fn a() {{}} #[test] fn b() {{ {pause} }}")
    command = f"cargo test --lib --manifest-path {tmp_path}/Cargo.toml --target-dir {tmp_path}/target"
    status, shown = run(f"show_step all {command}")
    assert status == 0
    assert "all, 1 of 3: slow(build)" in shown
    assert "all, 1 of 2 tests" in shown
    assert "Compiling" not in shown
