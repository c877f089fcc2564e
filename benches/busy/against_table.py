"""Many clients on one queue, against a job table and another build. README.md has the method."""

import argparse
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from cases import cases
from cluster import INSTALLED, Cluster, started
from slices import Run, measure
from waiting import SECONDS, WAITING, measure_waiting

PAGE = Path(__file__).parents[2] / "docs/reference/benchmarks.md"
BEGIN, END = "<!-- against_table.py: begin -->\n", "<!-- against_table.py: end -->"


def row(*cells: str) -> str:
    """Return a row of a table."""
    return f"| {' | '.join(cells)} |"


def head(*titles: str) -> str:
    """Return the head of a table of cases."""
    return f"\n{row('case', *titles)}\n{row('---', *['---:'] * len(titles))}"


def ratio(run: Run, other: Run) -> str:
    """Return the median and the range of the ratios within the rounds."""
    ratios = [own / max(1, theirs) for own, theirs in zip(run.rates, other.rates, strict=True)]
    return f"**{median(ratios):.2f}** ({min(ratios):.2f} to {max(ratios):.2f})"


def compare_builds(builds: list[Cluster], options: argparse.Namespace) -> Iterator[str]:
    """Measure the chosen cases on two builds alone, and yield the lines of their table."""
    names = [one.version() for one in builds]
    yield head(*names, "CPU µs of both", " ÷ ".join(names))
    for case in (one for one in cases() if re.search(options.cases, one.name)):
        runs = [Run(name, build, case.queen) for name, build in zip(names, builds, strict=True)]
        measure(case, runs, options.rounds, options.seconds)
        rates = [f"{median(run.rates):,.0f}" for run in runs]
        yield row(f"`{case.name}`", *rates, "; ".join(f"{run.cpu:,.0f}" for run in runs), ratio(*runs))


def report(table: Cluster, builds: list[Cluster], options: argparse.Namespace) -> Iterator[str]:
    """Measure the chosen cases, and yield the lines of their tables."""
    names = [one.version() for one in builds]
    processor = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()) or ["an unknown processor"]
    postgres = table.sql("postgres", "SHOW server_version").split()[0]
    yield f"queen {names[0]} on PostgreSQL {postgres}, with {os.cpu_count()} cores of {processor[0]}."
    yield f"\n**Waiting workers.** Medians of {options.waiting_rounds} rounds of {SECONDS} s."
    prefixes = [f"{name}: " for name in names] if options.against else [""]
    yield head(*(prefix + title for prefix in prefixes for title in ("jobs/s", "CPU ms per job", "p50 ms")))
    for waiting in (one for one in WAITING if re.search(options.cases, one.name)):
        rounds = [[n for one in builds for n in measure_waiting(one, waiting)] for _ in range(options.waiting_rounds)]
        medians = [median(column) for column in zip(*rounds, strict=True)]
        yield row(f"`{waiting.name}`", *(f"{n:,.{2 if i % 3 else 0}f}" if n else "" for i, n in enumerate(medians)))
    yield f"\n**Transactions per second.** Medians of {options.rounds} rounds of {options.seconds} s."
    if options.without_table:
        yield from compare_builds(builds, options)
        return
    yield head(
        "clients", "job table", "queen", "CPU µs, table and queen", "queen ÷ table", *(f"÷ {n}" for n in names[1:])
    )
    for case in (one for one in cases() if re.search(options.cases, one.name)):
        runs = [Run("the table", table, case.table), *map(Run, names, builds, [case.queen] * len(builds))]
        measure(case, runs, options.rounds, options.seconds)
        theirs, ours, *others = runs
        figures = [f"{median(theirs.rates):,.0f}", f"{median(ours.rates):,.0f}", f"{theirs.cpu:,.0f}; {ours.cpu:,.0f}"]
        yield row(f"`{case.name}`", str(case.clients), *figures, *(ratio(ours, one) for one in [theirs, *others]))


def main() -> None:
    """Print the tables, and write them into the manual if asked."""
    names = [one.name for one in WAITING] + [one.name for one in cases()]
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"The cases: {', '.join(names)}")
    parser.add_argument("--bindir", type=Path, default=INSTALLED, help="PostgreSQL's programs, with queen installed")
    parser.add_argument("--against", type=Path, help="those of another build, to measure it in the same rounds")
    parser.add_argument("--without-table", action="store_true", help="compare only the two builds, which is quicker")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--waiting-rounds", type=int, default=3, help="the rounds of the cases idle-…")
    parser.add_argument("--seconds", type=float, default=0.35, help="of each slice")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--cases", default="", help="a regular expression")
    which.add_argument("--write", action="store_true", help="rewrite the tables of the benchmarks page")
    options = parser.parse_args()
    if not any(re.search(options.cases, name) for name in names):
        parser.error(f"--cases matches none of these: {', '.join(names)}")
    if options.without_table and (options.write or not options.against):
        parser.error("--without-table needs --against, and excludes --write")
    text = ""
    with ExitStack() as cleanup:
        folders = filter(None, [options.bindir, options.bindir, options.against])
        table, *builds = (cleanup.enter_context(started(folder)) for folder in folders)
        for line in report(table, builds, options):
            print(line, flush=True)
            text += f"{line}\n"
    if options.write:
        page = PAGE.read_text()
        PAGE.write_text(page[: page.index(BEGIN)] + BEGIN + text + page[page.index(END) :])


if __name__ == "__main__":
    main()
