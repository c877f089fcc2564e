"""What the test commands select."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run(command):
    script = f"set -euo pipefail; source scripts/test-layers.sh; {command}"
    return subprocess.run(["bash", "-c", script], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)


def crates_with_features(selection):
    result = run(f'"$cargo" tree --locked --prefix none --format "{{p}} {{f}}" {selection}')
    assert result.returncode == 0
    return {line.removesuffix(" (*)") for line in result.stdout.splitlines() if line}


def test_the_unit_tests_compile_no_crate_with_other_features():
    different = crates_with_features('"${main_packages[@]}"') - crates_with_features('"${packages[@]}"')
    assert not different, "repeat the features of queen-jobs' dev-dependencies in tests/libraries/Cargo.toml"


def test_the_main_layers_do_not_need_the_library_for_jobs():
    names = {line.split()[0] for line in crates_with_features("-p queen-tests")}
    assert not names & {"queen-jobs", "sqlx"}


def test_a_listed_name_must_match_a_test_of_its_layer(tmp_path):
    def check(lines):
        (tmp_path / "list").write_text(lines)
        names = 'names_of_tests() { echo "$1::a first one: test"; }'
        return run(f"{names}; listed_tests {tmp_path}/list sql | check_names sql list")

    assert check("# A reason.\n\nsql sql::a first\nhttp first\n").returncode == 0
    assert check("sql {a ,}first\n").returncode == 0
    assert check("sql a {first,second} one\n").returncode == 1
    stale = check("sql first\nsql http::\nhttp first\n")
    assert stale.returncode == 1
    assert 'the layer sql has no test "http::"' in stale.stdout


def test_the_two_engines_together_run_each_test_once():
    names = ["both::ordered", "both::parallel", "one::parallel", "other::ordered", "plain"]
    tests = f"names_of_tests() {{ printf '%s: test\\n' {' '.join(names)}; }}; cargo=echo"
    first = run(f"{tests}; QUEEN_ONE_ENGINE=twin run_layer - twin").stdout
    assert re.findall(r"--skip (\S+)", first) == ["both::parallel"]
    assert " -- --exact both::parallel --test-threads" in run(f"{tests}; run_second_engine - twin").stdout


def test_the_table_has_one_row_for_each_layer():
    rows = run("layer_column runs").stdout.splitlines()
    assert sorted(row.split()[0] for row in rows) == sorted(run('echo "${all_layers[@]}"').stdout.split())


def test_the_table_has_only_values_that_the_scripts_know():
    known = {
        "runs": r"short|split|rest|side|side/rest|alone",
        "threads": r"1|cores|cores\+1|\d+\+",
        "shm_gb": r"-|\d+",
        "programs": r"yes|no",
        "assertions": r"yes|no",
        "ci_job": r"[a-z]+",
    }
    for column, values in known.items():
        rows = run(f"layer_column {column}").stdout
        assert re.fullmatch(rf"(\w+ ({values})\n)+", rows), f"the column {column} in scripts/test-layers.sh"


def test_the_workflow_has_the_linters_and_each_job_of_the_table() -> None:
    [parts] = re.findall(r"part: \[(.*)]", (ROOT / ".github/workflows/check.yml").read_text())
    assert sorted(parts.split(", ")) == sorted(["lint", *run("ci_jobs").stdout.split()])


ONLY_NAMES_OF_STEPS = """
step() { echo "step: $1"; }
required_step() { :; }
skipped_step() { echo "step: skip $1"; }
fill_cache() { :; }
nested_steps() { "$@"; }
finish_steps() { exit; }
"""


def steps_of(folder: Path, *arguments: str, **variables: str) -> list[str]:
    """Return the steps that `test.sh` would run with these arguments, apart from its builds."""
    for part in ["scripts", ".ci"]:
        shutil.copytree(ROOT / part, folder / part, dirs_exist_ok=True)
    (folder / "scripts/steps.sh").write_text(ONLY_NAMES_OF_STEPS)
    cargo = folder / "cargo"
    cargo.write_text(f'#!/bin/sh\ncd "{ROOT}" && cargo "$@" | sed "s|{ROOT}|{folder}|g"\n')
    cargo.chmod(0o755)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("QUEEN_")}
    command = [folder / "scripts/test.sh", *arguments]
    output = subprocess.check_output(
        command, env={**environment, **variables, "CARGO": str(cargo)}, text=True, timeout=100
    )
    return [name for name in re.findall(r"(?m)^step: (.*)", output) if not name.startswith("build ")]


def test_the_parallel_jobs_together_run_each_step_of_all_tests_once(tmp_path: Path) -> None:
    everything = steps_of(tmp_path, "all")
    # A job does not split these layers.
    everything.remove("layer semantics, second engine")
    everything.remove("layer http, main routes")
    everything[everything.index("layer http, other routes")] = "layer http"
    in_jobs = [step for job in run("ci_jobs").stdout.split() for step in steps_of(tmp_path, "job", job)]
    assert sorted(in_jobs) == sorted(everything)


def test_a_plan_can_skip_each_step_but_those_of_make_test(tmp_path: Path) -> None:
    (tmp_path / "skip").mkdir()
    for part in tomllib.loads((ROOT / ".ci/inputs.toml").read_text())["parts"]:
        (tmp_path / "skip" / part.replace("/", ".")).touch()
    plan = {"QUEEN_PLAN": str(tmp_path), "QUEEN_ASSERTIONS": "instead"}
    assert steps_of(tmp_path, "short", **plan) == steps_of(tmp_path, "short")
    assert steps_of(tmp_path, "rest", **plan) == [f"skip {name}" for name in steps_of(tmp_path, "rest")]


def test_an_unknown_job_is_refused() -> None:
    assert run("scripts/test.sh job unknown").returncode == 2
