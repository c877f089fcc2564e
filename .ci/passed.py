"""Remembers with which inputs each part of the tests has passed on this machine. `inputs.toml` names the parts.

    passed.py plan PLAN RECORDS [--all]   decides what runs. Writes a file with the reason into PLAN/skip/ for each other part
    passed.py record PLAN PART            notes that a part has passed, unless its inputs have been touched since the plan
    passed.py forget PLAN                 deletes what has been noted since the plan
    passed.py readers FILE...             prints the parts of which these files are inputs

A record is a file in RECORDS, whose name is a hash of the inputs. Only `record` writes one, and `plan` deletes that of each
part that will run. So neither a failed run nor an interrupted one leaves a record.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import time
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
ALL_FILES = "*"
KEEP_SECONDS = 30 * 86_400

PROGRAMS = """
cat /etc/machine-id; uname -srm; id -u; rustc -vV; cc --version; python3 -VV
PATH="target/node/bin:$PATH" node --version
"$(scripts/pg-config.sh "$PG_CONFIG")"
dpkg-query --show
"""
"""Prints what identifies this machine, and the version of each program that a test can run."""

VARIABLES = re.compile(r"(QUEEN_|RUST|CARGO|PG|PROPTEST_|PYTEST_|PYTHON|NODE_|UPDATE_EXPECT$|TZ$)")
"""These can select tests, or change what they do."""
OWN_VARIABLES = {"QUEEN_STEP_LIST", "QUEEN_NOT_RUN_LIST", "QUEEN_PLAN", "QUEEN_CI_CACHE", "QUEEN_VERBOSE"}


def entries_of_parts() -> dict[str, set[str]]:
    table = tomllib.loads((ROOT / ".ci/inputs.toml").read_text())

    def expand(entries: list[str]) -> Iterator[str]:
        for entry in entries:
            yield from expand(table["groups"][entry[1:]]) if entry.startswith("@") else [entry]

    return {part: set(expand(entries)) for part, entries in table["parts"].items()}


def select(files: Iterable[str], entries: set[str]) -> set[str]:
    folders = tuple(entry for entry in entries if entry.endswith("/"))
    return {file for file in files if file in entries or file.startswith(folders)}


def inputs_of_parts(files: set[str]) -> dict[str, list[str]]:
    parts = entries_of_parts()
    unnamed = files - select(files, set().union(*parts.values()))
    return {
        part: sorted(files if ALL_FILES in entries else select(files, entries) | unnamed)
        for part, entries in parts.items()
    }


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def project_files() -> set[str]:
    """Return the files of the checkout, also those that are not committed yet."""
    listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    return {file for file in listed if (ROOT / file).is_file()}


def digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()


def content_of(file: str) -> tuple[str, bool, str]:
    return file, os.access(ROOT / file, os.X_OK), hashlib.sha256((ROOT / file).read_bytes()).hexdigest()


def times_of(files: list[str]) -> str:
    """Return a value that changes with each write, also with one that is undone."""
    return digest([(file, (ROOT / file).stat().st_ctime_ns) for file in files])


def surroundings() -> str:
    programs = subprocess.run(["sh", "-c", PROGRAMS], cwd=ROOT, capture_output=True, text=True, check=False).stdout
    variables = [item for item in os.environ.items() if VARIABLES.match(item[0]) and item[0] not in OWN_VARIABLES]
    return digest([programs, sorted(variables)])


def plan(folder: Path, records: Path, *, runs_all: bool) -> None:
    records.mkdir(parents=True, exist_ok=True)
    (folder / "skip").mkdir()
    for record in records.iterdir():
        if record.stat().st_mtime < time.time() - KEEP_SECONDS:
            record.unlink()

    files = project_files()
    inputs = inputs_of_parts(files)
    times = {part: times_of(inputs[part]) for part in inputs}
    contents = {file: content_of(file) for file in files}
    shared = surroundings()
    due = {}
    for part, own_files in inputs.items():
        record = records / digest([part, shared, [contents[file] for file in own_files]])
        if record.exists() and not runs_all:
            reason = f"its {len(own_files)} files and the programs are as when it passed here, {record.read_text()}"
            (folder / "skip" / part.replace("/", ".")).write_text(reason)
        else:
            record.unlink(missing_ok=True)
            due[part] = {"record": str(record), "times": times[part]}
    (folder / "due.json").write_text(json.dumps(due))


def record_success(folder: Path, part: str) -> None:
    due = json.loads((folder / "due.json").read_text())[part]
    if times_of(inputs_of_parts(project_files())[part]) != due["times"]:
        print(f'the part "{part}" will run again, because its files have been touched during this run')
        return
    commit = git("describe", "--always", "--dirty").strip()
    Path(due["record"]).write_text(f"on {time.strftime('%Y-%m-%d at %H:%M')} with {commit}")


def forget(folder: Path) -> None:
    for due in json.loads((folder / "due.json").read_text()).values():
        Path(due["record"]).unlink(missing_ok=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    planning, recording = commands.add_parser("plan"), commands.add_parser("record")
    planning.add_argument("plan", type=Path)
    planning.add_argument("records", type=Path)
    planning.add_argument("--all", action="store_true")
    recording.add_argument("plan", type=Path)
    recording.add_argument("part")
    commands.add_parser("forget").add_argument("plan", type=Path)
    commands.add_parser("readers").add_argument("files", nargs="+")
    options = parser.parse_args()
    if options.command == "plan":
        plan(options.plan, options.records.resolve(), runs_all=options.all)
    elif options.command == "record":
        record_success(options.plan, options.part)
    elif options.command == "forget":
        forget(options.plan)
    else:
        print(*(part for part, inputs in inputs_of_parts(set(options.files)).items() if inputs), sep="\n")


if __name__ == "__main__":
    main()
