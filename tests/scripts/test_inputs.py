"""`.ci/inputs.toml` names what each part of the tests reads."""

import posixpath
import re
import runpy
from pathlib import Path

import pytest
from test_layers import run

ROOT = Path(__file__).resolve().parents[2]
PASSED = runpy.run_path(str(ROOT / ".ci/passed.py"))
FILES = PASSED["project_files"]()
ENTRIES = PASSED["entries_of_parts"]()
INPUTS = {part: set(files) for part, files in PASSED["inputs_of_parts"](FILES).items()}

SOURCES = {part: [f"tests/{part}/"] for part in INPUTS if (ROOT / "tests" / part).is_dir()}
SOURCES["libraries"].append("clients/python/tests/")
SOURCES["workers"].append("clients/typescript/test/")
SOURCES["crates"] = ["crates/queen-jobs/", "crates/queen-core/"]
SOURCES["console_units"] = ["sidecar/console/src/", "sidecar/console/test/"]
# These stand in a message, or are the end of another path.
ONLY_NAMED = {"tests/workers/key_limits.rs", "tests/README.md", "src/lib.rs"}


def named_files(source):
    """Return the files whose paths end a literal of this file, relative to it, to `tests/` or to the root."""
    code = re.sub(r"(?m)^\s*(//|#(?!\[)|\*|/\*).*", "", (ROOT / source).read_text())
    paths = re.findall(r"[\"'`}]/?([\w./-]*/[\w.-]+\.\w+)(?=[\"'`])", code)
    folder = posixpath.dirname(source)
    candidates = [(f"{folder}/{path}", f"tests/{path}", re.sub(r"^(\.\./)+", "", path)) for path in paths]
    return {next(filter(FILES.__contains__, map(posixpath.normpath, some)), source) for some in candidates}


@pytest.mark.parametrize("part", SOURCES)
def test_each_file_that_a_test_names_is_an_input_of_its_part(part):
    code = [file for file in FILES if file.startswith(tuple(SOURCES[part])) and re.search(r"\.(rs|py|ts|mjs)$", file)]
    assert code
    missing = {file: source for source in code for file in named_files(source) - INPUTS[part] - ONLY_NAMED}
    assert not missing, f'add these to "{part}" in .ci/inputs.toml'


def test_a_path_is_found_in_each_way_that_tests_write_it():
    assert "docs/guarantees.md" in named_files("tests/twin/twin.rs")
    assert "docs/guides/limited-api.md" in named_files("clients/python/tests/test_limited_api.py")
    assert "docs/guides/webhooks.md" in named_files("tests/console/webhook-shop.mjs")


def test_each_entry_names_a_file():
    entries = set().union(*ENTRIES.values()) - {"*"}
    assert [entry for entry in sorted(entries) if not PASSED["select"](FILES, {entry})] == []


def test_each_layer_that_can_be_skipped_is_a_part():
    # Only `make test` has this layer, and it always runs.
    assert set(run('echo "${all_layers[@]}"').stdout.split()) - set(INPUTS) == {"security"}


def test_a_layer_has_the_inputs_of_its_cases():
    for part in [part for part in INPUTS if "/" in part]:
        assert INPUTS[part] <= INPUTS[part.split("/")[0]], part


@pytest.mark.parametrize(
    ("file", "some_readers", "no_readers"),
    [
        ("crates/queen-jobs/vectors/causes.json", "crates workers/typescript libraries/python", "races http"),
        ("docs/guides/retries.md", "docs libraries/python", "races workers console"),
        ("sidecar/openapi/queue-options.json", "http crates races", "monitoring"),
        ("clients/typescript/package-lock.json", "workers/typescript packages", "workers/python model"),
        ("clients/python/tests/constraints.txt", "upgrade http monitoring workers/rust", "races"),
        ("sql/functions/admin/seek.sql", "races http console workers/python libraries/rust", "monitoring"),
        ("sidecar/src/main.rs", "upgrade http failover", "upgrade/each_release races"),
        ("sidecar/console/src/main.tsx", "console http console_units", "workers performance upgrade"),
        ("scripts/update-databases.sh", " ".join(part for part in INPUTS if " " not in part), ""),
        ("Cargo.lock", " ".join(part for part in INPUTS if " " not in part), ""),
    ],
    ids=lambda value: value[:40],
)
def test_a_file_is_an_input_of_what_it_can_break(file, some_readers, no_readers):
    readers = {part for part, files in INPUTS.items() if file in files}
    assert set(some_readers.split()) <= readers
    assert not set(no_readers.split()) & readers
