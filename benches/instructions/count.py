"""Counts the instructions that a backend runs for a push, and for a pop with its ack. README.md has the method."""

import argparse
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

CALLS = 100
PUSH = {
    1: """SELECT queen.push('q', '{"order": 1}')""",
    100: """SELECT count(*) FROM queen.push_many('q', array_fill('{"order": 1}'::jsonb, '{100}'))""",
}
PUSH_ITEMS = "SELECT count(*) FROM queen.push_items('[{items}]')"
ITEM = '{"queue": "q", "payload": {"order": 1}}'
POP = "SELECT lease_id FROM queen.pop('q', batch => {batch}, lease_seconds => 3600) LIMIT 1"
PUSH_JOBS = (
    "SELECT count(queen.push('q', to_jsonb(repeat(md5(n::text), 8)), NULL, {key})) FROM generate_series(1, {size}) n"
)
DRAIN = "SELECT queen.seek('q', '__QUEUE_MODE__', to_end => true)"
JOB = (
    "SELECT 1 / count(*) FROM queen.pop('q', lease_seconds => 3600) p, "
    "queen.ack(p.partition_id, p.transaction_id, lease_id => p.lease_id) a WHERE a.success"
)
ROLES = {
    "superuser": ["CREATE ROLE caller SUPERUSER"],
    "wide": ["CREATE ROLE caller IN ROLE queen_producer, queen_consumer"],
    "service": [
        "CREATE ROLE caller IN ROLE queen_service",
        "SELECT queen.grant('push, consume, declare', 'billing.*', 'caller')",
        "SELECT queen.grant('push, consume', 'q', 'caller', '__QUEUE_MODE__')",
    ],
}


@dataclass
class Call:
    """A statement whose instructions are counted."""

    sql: str
    preparation: Sequence[str] = ()
    repeats: int = CALLS
    events: int = 1
    """The count is divided by this."""


class Cluster:
    """A new cluster of one PostgreSQL, in which single backends run without a postmaster."""

    def __init__(self, bin_folder: Path, folder: Path, role: str = "superuser") -> None:
        """Create the cluster, the extension, and the role that makes the counted calls."""
        self.bin_folder, self.folder = bin_folder, folder
        self.preloaded = "queen"
        if os.geteuid() == 0:
            shutil.chown(folder, "postgres")
        self.run([str(bin_folder / "initdb"), "--no-sync", "--locale=C", "--encoding=UTF8", "-D", "data"])
        self.backend(["CREATE EXTENSION queen", *ROLES[role]])

    def run(self, command: list[str], script: str = "") -> str:
        """Run a program, as user postgres if this is root, and return its output."""
        user = ["runuser", "-u", "postgres", "--"] if os.geteuid() == 0 else []
        done = subprocess.run(user + command, cwd=self.folder, input=script, text=True, capture_output=True)
        if done.returncode != 0:
            raise SystemExit(f"{command[0]} failed:\n{done.stderr}")
        return done.stdout + done.stderr

    def backend(self, statements: list[str], wrapper: tuple[str, ...] = ()) -> str:
        """Run each statement in its own transaction, and return the output."""
        settings = [f"shared_preload_libraries={self.preloaded}", "fsync=off", "exit_on_error=on"]
        postgres = [str(self.bin_folder / "postgres"), "--single", "-D", "data", *(f"--{one}" for one in settings)]
        return self.run([*wrapper, *postgres, "postgres"], "".join(f"{one}\n" for one in statements))

    def count(self, parallel: str) -> dict[str, int]:
        """Return the instructions of each call in a queue with this value of the option `parallel`."""
        options = f'{{"parallel": "{parallel}"}}'
        setup = [f"SELECT queen.configure('q', '{options}')", PUSH[100], PUSH[100], POP.format(batch=1)]
        self.backend([*setup, "SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => '-infinity')"])
        calls = {f"push, {batch}": PUSH[batch] for batch in PUSH}
        calls |= {
            f"pop and ack, {batch}": f"SELECT 1 / queen.ack_lease(lease_id) FROM ({POP.format(batch=batch)}) p"
            for batch in PUSH
        }
        calls |= {f"push_items, {batch}": PUSH_ITEMS.format(items=",".join([ITEM] * batch)) for batch in PUSH}
        preparations = {}
        for name, key in (("", "NULL"), (" with a key", "md5(random()::text)")):
            for how, size in (("singly", 1), ("in 1000", 1000)):
                title = f"job{name}, pushed {how}"
                calls[title] = JOB
                preparations[title] = [DRAIN, *[PUSH_JOBS.format(key=key, size=size)] * max(1, 2 * CALLS // size)]
        counts = self.measure({title: Call(sql, preparations.get(title, ())) for title, sql in calls.items()})
        self.backend(["SELECT queen.drop_queue('q')"])
        return counts

    def measure(self, calls: dict[str, Call]) -> dict[str, int]:
        """Run the calls in one backend, and return the mean instructions of each."""
        script: list[str] = []
        for n, call in enumerate(calls.values()):
            script += ["RESET ROLE", *call.preparation, "SET ROLE caller", f"PREPARE c{n} AS {call.sql}"]
            # The first calls fill the caches. Callgrind writes a file whenever pg_trigger_depth() is called.
            for repeats in (max(2, call.repeats // 10), call.repeats):
                script += [*[f"EXECUTE c{n}"] * repeats, "SELECT pg_trigger_depth()"]
        callgrind = ("valgrind", "--tool=callgrind", "--dump-before=pg_trigger_depth", "--callgrind-out-file=counts")
        # The slowed clock makes up for callgrind's own slowness, which would make queen write hints and lookup rows.
        self.backend(script, ("faketime", "-f", "+0 x0.01", *callgrind))
        return {
            name: self.total(2 * n + 2) // (call.repeats * call.events) for n, (name, call) in enumerate(calls.items())
        }

    def total(self, part: int) -> int:
        """Return the instructions in one of callgrind's files."""
        found = re.search(r"^summary: (\d+)", (self.folder / f"counts.{part}").read_text(), re.MULTILINE)
        if found is None:
            raise SystemExit(f"callgrind's file counts.{part} has no summary")
        return int(found[1])


def print_table(columns: list[dict[str, int]]) -> None:
    """Print the calls that all builds have, with each build's difference to the first."""
    for name in columns[0]:
        if all(name in column for column in columns):
            first, *others = (column[name] for column in columns)
            print(f"{name:42}{first:12,}" + "".join(f"{one:12,} ({one / first - 1:+6.1%})" for one in others))


def main() -> None:
    """Print a line for each call, with a column for each build."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", type=Path, help="the bin folder of a PostgreSQL with queen installed")
    parser.add_argument("--roles", nargs="+", choices=ROLES, help="who makes the calls, for each build")
    arguments = parser.parse_args()
    roles = arguments.roles or ["superuser"] * len(arguments.builds)
    if len(roles) != len(arguments.builds):
        parser.error("--roles needs one role for each build")
    columns = []
    for build, role in zip(arguments.builds, roles, strict=True):
        with tempfile.TemporaryDirectory(prefix="queen-instructions-") as folder:
            cluster = Cluster(build.resolve(), Path(folder), role)
            column: dict[str, int] = {}
            for kind, parallel in (("parallel", "all"), ("ordered", "none")):
                column |= {f"{kind}: {call}": instructions for call, instructions in cluster.count(parallel).items()}
            columns.append(column)
    print_table(columns)


if __name__ == "__main__":
    main()
