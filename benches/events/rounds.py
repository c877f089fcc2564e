"""Runs each system in each round, in a new database, and prints the medians. run.sh starts it."""

import argparse
import json
import os
import re
import subprocess
import sys
import threading
import time
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from statistics import median

from cases import CASES, Case
from cpu import cpu_seconds  # type: ignore[import-not-found]

ROOT = Path(__file__).resolve().parents[2]
RUN_TIMEOUT_SECONDS = 300
TABLES = """
    CREATE TABLE orders (id int PRIMARY KEY);
    CREATE TABLE outbox (id bigserial PRIMARY KEY, key int, payload text);
    CREATE TABLE inbox (service text, n int, PRIMARY KEY (service, n));
    CREATE TABLE effect (LIKE inbox INCLUDING ALL)"""


def sql(url: str, *statements: str) -> str:
    """Run each statement in a transaction of its own, and return the output."""
    commands = (f"--command={one}" for one in ["SET client_min_messages = error", *statements])
    return subprocess.check_output(["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url, *commands], text=True).strip()


def released_package(version: str) -> Path:
    """Compile the TypeScript library of a release, and return its folder."""
    folder = subprocess.check_output([ROOT / "benches/released.sh", version], text=True).strip()
    return Path(folder, "clients/typescript")


class Build:
    """A server with queen, and the library that belongs to it."""

    def __init__(self, url: str, own_version: str | None = None) -> None:
        """Take the checkout's library, unless the server has another version than `own_version`."""
        self.url = url
        self.version = sql(url, "SELECT default_version FROM pg_available_extensions WHERE name = 'queen'")
        self.pid = int(sql(url, "SELECT pg_read_file('postmaster.pid')").split()[0])
        is_current = own_version in (None, self.version)
        self.package = ROOT / "clients/typescript" if is_current else released_package(self.version)


@dataclass
class Row:
    """A case on one build, with the figures of each round."""

    case: Case
    build: Build
    rounds: list[dict[str, float]] = field(default_factory=list)

    def show(self, name: str) -> str:
        """Return the median of a figure, if the case has it."""
        return f"{median(one[name] for one in self.rounds):,.0f}" if name in self.rounds[0] else ""

    def ratio(self, others: "list[Row]") -> str:
        """Return the median and the range of the ratios to the highest rate of the others within the rounds."""
        if not others or others[0] is self:
            return ""
        ratios = [own["rate"] / max(one.rounds[n]["rate"] for one in others) for n, own in enumerate(self.rounds)]
        return f"**{median(ratios):.2f}** ({min(ratios):.2f} to {max(ratios):.2f})"


def measure(case: Case, build: Build, scale: float) -> dict[str, float]:
    """Return the rate, the latencies, and the microseconds of CPU time that all processes need for an event."""
    url = f"{build.url}/events"
    sql(build.url, "CREATE DATABASE events")
    sql(url, "CREATE EXTENSION queen", TABLES, "CHECKPOINT")
    events = max(1, round(case.events * scale))
    options = asdict(case) | {"events": events, "url": url, "library": str(build.package / "dist/index.js")}
    command = ["node", str(Path(__file__).with_name("load.ts")), json.dumps(options)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        watchdog = threading.Timer(RUN_TIMEOUT_SECONDS, process.kill)
        watchdog.daemon = True
        watchdog.start()

        def next_line() -> str:
            assert process.stdout
            return process.stdout.readline() or sys.exit(f"{case.name} has failed for {case.system} on {build.version}")

        def clocks() -> tuple[float, float]:
            return time.monotonic(), sum(map(cpu_seconds, [process.pid, build.pid, int(os.environ["NATS_PID"])]))

        next_line()
        began, cpu_before = clocks()
        next_line()
        ended, cpu_after = clocks()
        latencies: dict[str, float] = json.loads(next_line())
        watchdog.cancel()
    # Its autovacuum must not run during the turn of the other server.
    sql(build.url, "DROP DATABASE events WITH (FORCE)")
    return latencies | {"rate": events / (ended - began), "cpu": (cpu_after - cpu_before) / events * 1e6}


def print_table(rows: list[Row], others: list[Build]) -> None:
    """Print the medians, and the ratios to the outbox and to the other build."""
    titles = ["events/s", "CPU µs per event", "p50 ms", "p99 ms", "÷ outbox with defaults", "÷ better outbox"]
    titles += [f"÷ {one.version}" for one in others]
    print(f"| case | system | {' | '.join(titles)} |\n| --- | --- |{' ---: |' * len(titles)}")
    for row in rows:
        outbox = "outbox, tuned" if row.case.tuned else "outbox, defaults"
        system = {"queen": f"queen {row.build.version}", "outbox": outbox}.get(row.case.system, "no events")
        cells = [row.show(name) for name in ("rate", "cpu", "p50", "p99")]
        rivals = [one for one in rows if replace(one.case, tuned=False) == row.case.rival]
        cells += [row.ratio(rivals[:1]), row.ratio(rivals)]
        for build in others:
            cells.append(row.ratio([one for one in rows if one.case == row.case and one.build is build]))
        print(f"| `{row.case.name}` | {system} | {' | '.join(cells)} |")


def main() -> None:
    """Measure the chosen cases with their rivals."""
    names = ", ".join(case.name for case in CASES)
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"The cases: {names}")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the events of each run at full speed")
    parser.add_argument("--cases", default="", help="a regular expression")
    options = parser.parse_args()
    own_url, *other_urls = os.environ["POSTGRES_URLS"].split()
    own = Build(own_url)
    others = [Build(url, own.version) for url in other_urls]

    rows: list[Row] = []
    for case in (one for one in CASES if re.search(options.cases, one.name)):
        if case.rival and all(row.case != case.rival for row in rows):
            rows += [Row(case.rival, own), Row(replace(case.rival, tuned=True), own)]
        rows += [Row(case, build) for build in ([own, *others] if case.system == "queen" else [own])]
    if not rows:
        parser.error(f"--cases matches none of these: {names}")
    for number in range(options.rounds):
        for row in reversed(rows) if number % 2 else rows:
            row.rounds.append(measure(row.case, row.build, options.scale))
            figures = {name: round(value) for name, value in row.rounds[-1].items()}
            print(f"round {number + 1}:", row.case.name, row.case.system, row.build.version, figures, file=sys.stderr)
    if options.rounds:
        print_table(rows, others)


if __name__ == "__main__":
    main()
