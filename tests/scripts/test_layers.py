"""What the test commands select."""

import re
import subprocess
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
        return run(f'names_of_tests() {{ echo "$1::a first one: test"; }}; check_listed_tests {tmp_path}/list')

    assert check("# A reason.\n\nsql sql::a first\nhttp first\n").returncode == 0
    assert check("sql {a ,}first\n").returncode == 0
    assert check("sql a {first,second} one\n").returncode == 1
    stale = check("sql first\nsql http::\nhttp first\n")
    assert stale.returncode == 1
    assert 'the layer sql has no test "http::"' in stale.stdout


def test_the_table_has_one_row_for_each_layer():
    rows = run("layer_column runs").stdout.splitlines()
    assert sorted(row.split()[0] for row in rows) == sorted(run('echo "${all_layers[@]}"').stdout.split())


def test_the_table_has_only_values_that_the_scripts_know():
    known = {
        "runs": r"short|split|rest|side|side/rest|alone",
        "threads": r"1|cores|cores\+1|4\+",
        "shm_gb": r"-|\d+",
        "programs": r"yes|no",
        "assertions": r"yes|no",
    }
    for column, values in known.items():
        rows = run(f"layer_column {column}").stdout
        assert re.fullmatch(rf"(\w+ ({values})\n)+", rows), f"the column {column} in scripts/test-layers.sh"
