"""Many clients on one queue, against a job table, on a local disk and with a synchronous standby. See README.md."""

import argparse
import re
import statistics
import sys
from pathlib import Path

from busy_cases import CASES, Case, Side
from standby_pair import Pair, started


def rate(pair: Pair, side: Side, clients: int, seconds: int) -> float:
    """Run one side of a case in a fresh database, and return its transactions per second."""
    pair.sql("postgres", "DROP DATABASE IF EXISTS bench WITH (FORCE)", "CREATE DATABASE bench TEMPLATE prepared")
    pair.sql("bench", *side.setup, "CHECKPOINT")
    script = pair.folder / "script"
    script.write_text(f"\\set n random(1, 1000000000)\n{side.script}\n")
    options = ["-n", "-M", "prepared", "-c", str(clients), "-T", str(seconds), "-f", str(script), "bench"]
    found = re.search(r"tps = ([\d.]+)", pair.client("pgbench", *options))
    if found is None or pair.sql("bench", "SELECT is_called FROM misses") == "t":
        sys.exit("the run has failed, or has used up its jobs: choose fewer seconds")
    return float(found[1])


def compare(pair: Pair, where: str, case: Case, clients: int, options: argparse.Namespace) -> None:
    """Print a row with the medians of some rounds, in which the two sides take turns at being first."""
    tables: list[float] = []
    queens: list[float] = []
    for number in range(options.rounds):
        for side, rates in [(case.table, tables), (case.queen, queens)][:: 1 if number % 2 else -1]:
            rates.append(rate(pair, side, clients, options.seconds))
    ratio = statistics.median(queen / table for queen, table in zip(queens, tables, strict=True))
    figures = f"{statistics.median(tables):,.0f} | {statistics.median(queens):,.0f} | {ratio:.2f}"
    print(f"| {case.name} | {where} | {clients} | {figures} |", flush=True)


def main() -> None:
    """Run the chosen cases."""
    names = ", ".join(case.name for case in CASES)
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"The cases: {names}")
    parser.add_argument("--bin", type=Path, default=Path("/usr/lib/postgresql/15/bin"), help="with queen installed")
    parser.add_argument("--port", type=int, default=56500, help="on loopback; also takes the next two")
    parser.add_argument("--cases", default=",".join(case.name for case in CASES))
    parser.add_argument("--clients", default="16,64")
    parser.add_argument("--where", choices=["local", "standby", "both"], default="both")
    parser.add_argument("--delay-ms", type=float, default=1, help="each way between the primary and the standby")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=2)
    options = parser.parse_args()
    cases = [case for case in CASES if case.name in options.cases.split(",")]
    if len(cases) != len(options.cases.split(",")):
        parser.error(f"--cases takes these names: {names}")

    print("| case | commit | clients | job table | queen | ratio |\n| --- | --- | ---: | ---: | ---: | ---: |")
    with started(options.bin, options.port) as pair:
        pair.sql("postgres", "CREATE DATABASE prepared")
        orders = "CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer int)"
        pair.sql("prepared", "CREATE EXTENSION queen", "CREATE SEQUENCE misses", "CREATE SEQUENCE turns", orders)
        for where in ["local", "standby"] if options.where == "both" else [options.where]:
            if where == "standby":
                pair.add_standby(options.delay_ms / 1000)
            for case in cases:
                for clients in options.clients.split(","):
                    compare(pair, where, case, int(clients), options)


if __name__ == "__main__":
    main()
