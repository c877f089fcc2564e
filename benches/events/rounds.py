"""Runs each system in each round, in a new database, and prints the medians. run.sh starts it."""

import argparse
import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path
from statistics import median

from cpu import cpu_seconds  # type: ignore[import-not-found]

SYSTEMS = {
    "single": "queen, single events",
    "batch": "queen, batches of up to 100",
    "paced": "queen, one batch every 20 ms",
    "nats": "outbox and JetStream",
}
STEADY_RATE = 300


def measure(system: str, events: int, load: str) -> dict[str, float]:
    """Return the figures of load.ts, with the microseconds of CPU time that all processes need for an event."""
    statements = ["DROP DATABASE IF EXISTS events WITH (FORCE)", "CREATE DATABASE events", "CHECKPOINT"]
    psql = ["psql", "-X", os.environ["POSTGRES_URL"], *(f"--command={one}" for one in statements)]
    subprocess.run(psql, check=True, capture_output=True)
    command = ["node", str(Path(__file__).with_name("load.ts")), system, str(events), load]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        pids = [process.pid, *map(int, os.environ["SERVER_PIDS"].split())]
        process.stdout.readline()
        before = sum(map(cpu_seconds, pids))
        figures: dict[str, float] = json.loads(process.stdout.readline())
        return figures | {"cpu": (sum(map(cpu_seconds, pids)) - before) / events * 1e6}


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--events", type=int, default=5000, help="in a run at full speed")
    options = parser.parse_args()
    cases = [(system, options.events, "full") for system in [*SYSTEMS, "none"]]
    cases += [(system, 3 * STEADY_RATE, str(STEADY_RATE)) for system in SYSTEMS]
    cases += [("single", 2 * options.events, load) for load in ("own", "foreign")]
    runs = defaultdict(list)
    for _ in range(options.rounds):
        for system, events, load in cases:
            runs[system, load].append(measure(system, events, load))

    if not runs:
        return

    def show(system: str, load: str, name: str) -> str:
        return f"{median(run[name] for run in runs[system, load]):,.0f}"

    print(f"| | events/s | CPU µs per event | p99 ms at {STEADY_RATE}/s |\n| --- | ---: | ---: | ---: |")
    for system, title in SYSTEMS.items():
        cells = [show(system, "full", "rate"), show(system, "full", "cpu"), show(system, str(STEADY_RATE), "p99")]
        print(f"| {title} | {' | '.join(cells)} |")
    print(
        f"| the transactions alone, without events | {show('none', 'full', 'rate')} | {show('none', 'full', 'cpu')} | |"
    )
    handled, passed = (show("single", load, "cpu") for load in ("own", "foreign"))
    print(f"\nIn a backlog, one group needs {handled} µs to handle a single event, and {passed} µs to pass one.")


if __name__ == "__main__":
    main()
