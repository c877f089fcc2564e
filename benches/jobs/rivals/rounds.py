"""Compares queen with BullMQ and RabbitMQ, end to end. run.sh starts the servers and this program. See ../README.md."""

import argparse
import json
import os
import statistics
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3]))
from benches.cpu import cpu_seconds

FOLDER = Path(__file__).parent
BATCHES = {1: "Single jobs", 100: "Batches of 100"}


@dataclass(frozen=True)
class System:
    """`client` is a name of systems.ts. The variables `<server>_URL` and `<server>_PID` locate the server."""

    title: str
    client: str
    server: str


SYSTEMS = {
    "queen": System("queen, on a pool", "queen", "POSTGRES"),
    "queen-transaction": System("queen, in a transaction with an `INSERT`", "queen-transaction", "POSTGRES"),
    "rabbitmq": System("RabbitMQ, quorum queue", "rabbitmq", "RABBITMQ"),
    "bullmq-fsync": System("BullMQ on Redis, with fsync", "bullmq-redis", "REDIS_FSYNC"),
    "bullmq-memory": System("BullMQ on Redis, in memory only", "bullmq-redis", "REDIS_MEMORY"),
    "bullmq-postgres": System("BullMQ on PostgreSQL", "bullmq-postgres", "POSTGRES"),
}


def sql(statement: str) -> None:
    command = ["psql", "-Xq", "-d", os.environ["POSTGRES_URL"], "-c", statement]
    subprocess.run(command, check=True)


def measure(system: System, batch: int, options: argparse.Namespace) -> list[float] | None:
    """Return the jobs per second, and the server's and the client's µs of CPU time per job. None is a failure."""
    url, pid = os.environ[f"{system.server}_URL"], int(os.environ[f"{system.server}_PID"])
    if system.server == "POSTGRES":
        sql("CREATE DATABASE rivals")
        url += "/rivals"
    arguments = [FOLDER / "load.ts", system.client, url, batch, options.concurrency, options.seconds]
    command = ["timeout", "--foreground", str(options.seconds + 90), "node", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout
        counters = [{**json.loads(line), "server": cpu_seconds(pid)} for line in client.stdout]
    if system.server == "POSTGRES":
        # Now, so that its vacuum and background work do not slow the next system.
        sql("DROP DATABASE rivals WITH (FORCE)")
    if client.returncode != 0:
        return None
    used = {name: counters[1][name] - counters[0][name] for name in counters[0]}
    if used["jobs"] == 0:
        print("no job has run during the measurement", file=sys.stderr)
        return None
    return [used["jobs"] / used["seconds"], used["server"] / used["jobs"] * 1e6, used["client"] / used["jobs"] * 1e6]


def row(title: str, rounds: list[list[float] | None]) -> str:
    """Return a row with the medians."""
    passed = [figures for figures in rounds if figures]
    if len(passed) < len(rounds):
        title += f" ({len(rounds) - len(passed)} of {len(rounds)} runs have failed)"
    if not passed:
        return f"| {title} | | | | |"
    rates, servers, clients = zip(*passed, strict=True)
    rate = f"{statistics.median(rates):,.0f} | {min(rates):,.0f} to {max(rates):,.0f}"
    return f"| {title} | {rate} | {statistics.median(servers):,.1f} | {statistics.median(clients):,.1f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, prog="run.sh")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS), help="(default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="print medians of so many rounds (default: 3)")
    parser.add_argument("--seconds", type=float, default=3, help="measure so long after the warm-up (default: 3)")
    parser.add_argument("--concurrency", type=int, default=300, help="let the worker hold so many jobs (default: 300)")
    options = parser.parse_args()

    results: dict[tuple[int, str], list[list[float] | None]] = {}
    for number in range(options.rounds):
        first = number % len(options.systems)
        for batch in BATCHES:
            for name in options.systems[first:] + options.systems[:first]:
                figures = measure(SYSTEMS[name], batch, options)
                results.setdefault((batch, name), []).append(figures)
                print(f"round {number + 1}, batch {batch}: {row(name, [figures])}", file=sys.stderr)

    packages = json.loads((FOLDER / "package.json").read_text())["dependencies"]
    print(f"Medians of {options.rounds} rounds of {options.seconds:g} s, with {options.concurrency} jobs at once.")
    print(f"Versions: {os.environ['SERVER_VERSIONS']}, {', '.join(map(' '.join, packages.items()))}.")
    for batch, title in BATCHES.items():
        print(f"\n**{title}**\n")
        print("| system | jobs per second | range | server's CPU per job, µs | client's CPU per job, µs |")
        print("| --- | ---: | ---: | ---: | ---: |")
        for name in options.systems:
            print(row(SYSTEMS[name].title, results.get((batch, name), [])))
    if any(None in rounds for rounds in results.values()):
        sys.exit("some runs have failed")


if __name__ == "__main__":
    main()
