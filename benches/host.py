"""Measures what a server pays for queen while nobody uses it. docs/reference/overhead.md has the method."""

import argparse
import re
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from benches.busy.cluster import INSTALLED, Cluster, started
from benches.instructions import count

Figures = dict[str, float]
ROUNDS = 15
CONNECTIONS = 100
FLOWS = """SELECT count(queen.push_to_flow(f, 'q', '1'{})), count(queen.seal_flow(f))
             FROM (SELECT queen.open_flow('last', '1') f FROM generate_series(1, 500)) flows"""
IDLE_CASES = {
    "one idle queue": (1, ["SELECT queen.push('q', '1')"]),
    "500 flows with delayed members": (1, [FLOWS.format(", delay => '1 day'")]),
    "500 flows in a backlog": (1, [FLOWS.format("")]),
    "50 unused databases": (50, []),
}
ERRORS = {
    "ordinary": "timeout after 3 s",
    "not ASCII": "no mailbox for Müller",
    "with a secret": "token=ab12cd",
    "with both": "Müller: token=ab12cd for ada:pw@host",
}


def instructions_of_other_statements(programs: Path) -> dict[str, Figures]:
    """Count the instructions of statements that do not call queen, without and with preloading."""
    with tempfile.TemporaryDirectory(prefix="queen-instructions-") as folder:
        cluster = count.Cluster(programs, Path(folder))
        figures: dict[str, Figures] = {}
        for name, cluster.preloaded in (("plain", ""), ("preloaded", "queen")):
            figures[name] = dict(cluster.measure({"SELECT 1": count.Call("SELECT 1")}))
        return figures


def connect(cluster: Cluster) -> Figures:
    """Open connections one after the other, each for one `SELECT 1`."""
    before = cluster.cpu_micros()
    options = ["--no-vacuum", "--connect", f"--transactions={CONNECTIONS}", "--file=-", "postgres"]
    output = cluster.run("pgbench", *cluster.address(), *options, text="SELECT 1")
    pid = (cluster.folder / "data/postmaster.pid").read_text().split()[0]
    return {
        "connections a second": float(re.findall(r"tps = ([\d.]+)", output)[0]),
        "CPU ms for each": (cluster.cpu_micros() - before) / 1000 / CONNECTIONS,
        "postmaster's MB": int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1000,
    }


def fail_first(cluster: Cluster) -> Figures:
    """Time the first and the second failure of new sessions."""
    figures = {}
    for name, text in ERRORS.items():
        nack = f"""SELECT FROM queen.push('q', '1'); SELECT lease_id, transaction_id FROM queen.pop('q') \\gset
            SELECT 1000 * extract(epoch FROM clock_timestamp() - now())
              FROM queen.nack(:'lease_id', :'transaction_id', '{text}', delay => '1 day', traceback => '{text}')"""
        figures[f"{name}, ms"], figures["second, ms"] = map(float, cluster.sql("bench", nack, nack).split())
    return figures


def in_turns(clusters: dict[str, Cluster], measure: Callable[[Cluster], Figures]) -> dict[str, Figures]:
    """Return the medians of interleaved rounds."""
    rounds = defaultdict(list)
    for _ in range(ROUNDS):
        for name, cluster in clusters.items():
            rounds[name].append(measure(cluster))
    return {
        name: {figure: statistics.median(one[figure] for one in results) for figure in results[0]}
        for name, results in rounds.items()
    }


def show(rows: dict[str, Figures]) -> None:
    """Print a line for each server."""
    for name, figures in rows.items():
        print(f"{name}: " + "; ".join(f"{figure} {value:,.2f}" for figure, value in figures.items()), flush=True)


def sessions(builds: list[Path], stack: ExitStack) -> None:
    """Compare servers that preload queen with one that does not."""
    plain = stack.enter_context(started(builds[0]))
    with (plain.folder / "data/postgresql.conf").open("a") as file:
        file.write("shared_preload_libraries = ''\n")
    plain.run("pg_ctl", "-D", "data", "-l", "log", "-w", "restart")
    clusters = {str(build): stack.enter_context(started(build)) for build in builds}
    show(in_turns({"plain": plain, **clusters}, connect))
    for cluster in clusters.values():
        cluster.fresh()
    show(in_turns(clusters, fail_first))
    for build in builds:
        show({f"{build}, {name}": figures for name, figures in instructions_of_other_statements(build).items()})


def idle(builds: list[Path], stack: ExitStack) -> None:
    """Run a server for each case and build. After two quiet minutes, watch them for a checkpoint's five."""
    clusters = {}
    for case, (databases, setup) in reversed(IDLE_CASES.items()):
        for build in builds:
            cluster = clusters[f"{case}, {build}"] = stack.enter_context(started(build))
            # Flushing the files of 50 new databases can take minutes.
            cluster.sql("postgres", "ALTER SYSTEM SET fsync = off", "SELECT pg_reload_conf()")
            for n in range(databases):
                cluster.fresh(*setup, name=f"bench{n}")
            cluster.sql("postgres", "ALTER SYSTEM RESET fsync")
            cluster.run("pg_ctl", "-D", "data", "-l", "log", "-w", "restart")

    def totals(cluster: Cluster) -> Figures:
        wal = float(cluster.sql("postgres", "SELECT pg_current_wal_insert_lsn() - '0/0'"))
        return {"kB of WAL a minute": wal / 1000, "CPU seconds a minute": cluster.cpu_micros() / 1e6}

    time.sleep(120)
    before = {name: totals(cluster) for name, cluster in clusters.items()}
    time.sleep(300)
    for name, cluster in clusters.items():
        show({name: {figure: (total - before[name][figure]) / 5 for figure, total in totals(cluster).items()}})


def main() -> None:
    """Run the part that the command line names."""
    parts = {"sessions": sessions, "idle": idle}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=parts)
    parser.add_argument(
        "builds", nargs="*", type=Path, default=[INSTALLED], help="bin folders of PostgreSQL with queen"
    )
    arguments = parser.parse_args()
    with ExitStack() as stack:
        parts[arguments.part]([build.resolve() for build in arguments.builds], stack)


if __name__ == "__main__":
    main()
