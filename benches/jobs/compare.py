#!/usr/bin/env python3
"""Compares job libraries on one PostgreSQL. run.sh starts PostgreSQL and this program, and README.md describes the measurements."""

import argparse
import json
import os
import re
import resource
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from benches.cpu import cpu_seconds

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "benches/jobs/libraries"
TARGET = ROOT / "target"
URL = os.environ["DATABASE_URL"]  # without the name of a database

RUST, NODE, PYTHON = [TARGET / "job-libraries/release/job-libraries"], ["node", FOLDER / "worker.mjs"], [sys.executable, FOLDER / "worker.py"]
QUEEN_PYTHON = [sys.executable, FOLDER / "queen_worker.py"]
LIBRARIES = {
    "queen-jobs": RUST,
    "riverqueue": RUST,
    "graphile_worker": RUST,
    "apalis-postgres": RUST,
    "queen-jobs-ts": NODE,
    "pg-boss": NODE,
    "graphile-worker": NODE,
    "queen-jobs-py": QUEEN_PYTHON,
    "procrastinate": PYTHON,
}
# The programs in Python cannot enqueue jobs at these rates while they also run them.
WITHOUT_PYTHON = [library for library, program in LIBRARIES.items() if program not in (PYTHON, QUEEN_PYTHON)]

# The columns of the tables: title, and format.
COLUMNS = {
    "rate": ("jobs per second", ",.0f"),
    "pg_us": ("CPU of PostgreSQL per job, µs", ",.1f"),
    "worker_us": ("CPU of the worker per job, µs", ",.1f"),
    "wal": ("WAL per job, bytes", ",.0f"),
    "wait_p50_ms": ("wait p50, ms", ",.1f"),
    "wait_p99_ms": ("wait p99, ms", ",.1f"),
    "pg_us_start": ("CPU per job in the first quarter, µs", ",.1f"),
    "pg_us_end": ("in the last quarter, µs", ",.1f"),
}
COSTS = ["rate", "pg_us", "worker_us", "wal"]


def work(**command):
    return {"run": "work", **command}


# `command` goes to the program of the library. `waiting` is the number of jobs in the database when it starts.
MEASUREMENTS = {
    "32-at-once": dict(
        title="Waiting jobs that do nothing, 32 at once",
        waiting=100_000,
        command=work(concurrency=32, seconds=4),
        columns=COSTS,
    ),
    "1000-at-once": dict(
        title="Waiting jobs that do nothing, 1,000 at once",
        waiting=100_000,
        command=work(concurrency=1000, seconds=4),
        libraries=["queen-jobs", "riverqueue", "graphile_worker", "apalis-postgres", "queen-jobs-ts", "pg-boss", "queen-jobs-py"],
        columns=COSTS,
    ),
    "one-at-a-time": dict(
        title="Waiting jobs that do nothing, one at a time",
        waiting=20_000,
        command=work(concurrency=1, seconds=2),
        columns=COSTS,
    ),
    "latency": dict(
        title="Time from the commit of a job to its start, 500 jobs per second",
        command={"run": "flow", "rate": 500, "batch": 1, "concurrency": 16, "seconds": 4},
        libraries=WITHOUT_PYTHON,
        columns=["wait_p50_ms", "wait_p99_ms"],
    ),
    "insert-and-enqueue": dict(
        title="A transaction that inserts a row and enqueues a job",
        command={"run": "transactions", "jobs": 1500},
        libraries=["two-inserts", *LIBRARIES],
        columns=COSTS,
    ),
    "failures": dict(
        title="Jobs of which 5 % fail twice, 32 at once",
        waiting=20_000,
        command=work(concurrency=32, seconds=16, failures=True),
        columns=["pg_us", "worker_us", "wal"],
        once=True,
    ),
    "without-limit": dict(
        title="queen-jobs with 40 jobs at once",
        waiting=100_000,
        command=work(concurrency=40, seconds=4),
        libraries=["queen-jobs"],
        columns=COSTS,
    ),
    "with-limit": dict(
        title="The same with the queue option `concurrency` 40",
        waiting=100_000,
        setup="""SELECT queen.configure('noop', '{"concurrency": 40}')""",
        command=work(concurrency=40, seconds=4),
        libraries=["queen-jobs"],
        columns=COSTS,
    ),
    "old-snapshot": dict(
        title="2,000 jobs per second while another session holds a snapshot",
        command={"run": "flow", "rate": 2000, "batch": 20, "concurrency": 32, "seconds": 16},
        libraries=WITHOUT_PYTHON,
        columns=["rate", "pg_us_start", "pg_us_end"],
        snapshot=True,
        once=True,
    ),
}


def sql(statement: str, database: str = "postgres") -> str:
    command = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-d", f"{URL}/{database}", "-c", statement]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def worker_cpu():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def program(library: str, command: dict[str, object]) -> list[str | Path]:
    return [*LIBRARIES.get(library, RUST), library, json.dumps(command)]


def create_database(library: str, waiting: int) -> None:
    """Creates the database `jobs_run` with the tables of a library and this number of waiting jobs. Copies it from a template,
    because enqueueing the jobs takes longer."""
    template = f"jobs_{library}_{waiting}"
    if not sql(f"SELECT 1 FROM pg_database WHERE datname = '{template}'"):
        sql(f'CREATE DATABASE "{template}"')
        sql("CREATE TABLE customer (id bigint PRIMARY KEY, email text)", template)
        sql("CREATE TABLE job (id bigserial PRIMARY KEY, payload jsonb)", template)
        if library in LIBRARIES:
            commands = [{"run": "install", "jobs": waiting or 2000}]
            if not waiting:
                # PostgreSQL plans with statistics, as in a database that has run jobs before.
                commands.append(work(jobs=2000, concurrency=32, seconds=10))
            environment = {**os.environ, "DATABASE_URL": f"{URL}/{template}"}
            for command in commands:
                subprocess.run(program(library, command), env=environment, check=True, stdout=subprocess.DEVNULL)
        sql("VACUUM ANALYZE", template)
        # A database can only be copied while it has no sessions, and queen's background worker would begin one.
        sql(f'ALTER DATABASE "{template}" ALLOW_CONNECTIONS false')
        sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{template}'")
    sql("DROP DATABASE IF EXISTS jobs_run WITH (FORCE)")
    sql(f'CREATE DATABASE jobs_run TEMPLATE "{template}" STRATEGY file_copy')


def measure(library, measurement, postmaster):
    command, waiting = measurement["command"], measurement.get("waiting", 0)
    if waiting:
        command = {**command, "jobs": waiting}
    create_database(library, waiting)
    if "setup" in measurement:
        sql(measurement["setup"], "jobs_run")
    sql("CHECKPOINT")
    snapshot = None
    if measurement.get("snapshot"):
        begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT txid_current(); SELECT pg_sleep(86400)"
        snapshot = subprocess.Popen(["psql", "-Xq", f"{URL}/jobs_run", "-c", begin], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        time.sleep(0.5)
    position = sql("SELECT pg_current_wal_insert_lsn()")
    environment = {**os.environ, "DATABASE_URL": f"{URL}/jobs_run", "RUST_LOG": "off"}
    before = worker_cpu()
    process = subprocess.Popen(program(library, command), env=environment, stdout=subprocess.PIPE, text=True)
    # The figures that the program prints, and the CPU times when it prints them.
    lines, postgres, worker = [], [], []
    for line in process.stdout:
        postgres.append(cpu_seconds(postmaster))
        worker.append(cpu_seconds(process.pid))
        lines.append(json.loads(line))
    if process.wait():
        raise RuntimeError(f"{library} ended with code {process.returncode}")
    time.sleep(0.1)  # Backends end after their client.
    postgres.append(cpu_seconds(postmaster))
    figures = lines[-1]
    if snapshot:
        sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(86400)%' AND pid <> pg_backend_pid()")
        snapshot.wait()
    if jobs := figures.get("jobs"):
        figures["pg_us"] = (postgres[-1] - postgres[0]) / jobs * 1e6
        figures["worker_us"] = (worker_cpu() - before - worker[0]) / jobs * 1e6
        figures["wal"] = int(sql(f"SELECT pg_current_wal_insert_lsn() - '{position}'")) / jobs
        if figures.get("seconds"):
            figures["rate"] = jobs / figures["seconds"]
    if command["run"] == "flow":
        # The program prints a line each second. In the first second, the library opens connections.
        quarter, last = command["seconds"] // 4, command["seconds"] - 1
        for name, begin, end in (("start", 1, 1 + quarter), ("end", last - quarter, last)):
            done = lines[end]["jobs"] - lines[begin]["jobs"]
            figures[f"pg_us_{name}"] = (postgres[end] - postgres[begin]) / max(done, 1) * 1e6
    return figures


def versions():
    """Returns the versions of the libraries in the lock files."""
    rust = re.findall(r'name = "(.+)"\nversion = "(.+)"', (FOLDER / "Cargo.lock").read_text())
    node = json.loads((FOLDER / "package.json").read_text())["dependencies"]
    python = re.findall(r"(.+)==(.+)", (FOLDER / "requirements.txt").read_text())
    return {**dict(rust), **node, **dict(python)}


def report(results):
    """Prints a table for each measurement, with the medians of all rounds."""
    for name, measurement in MEASUREMENTS.items():
        runs = [result for result in results if result["measurement"] == name]
        if not runs:
            continue
        titles = [COLUMNS[column][0] for column in measurement["columns"]]
        print(f"\n**{name}: {measurement['title']}**\n\n| library | {' | '.join(titles)} |\n| --- |{' --- |' * len(titles)}")
        for library in dict.fromkeys(run["library"] for run in runs):
            cells = []
            for column in measurement["columns"]:
                values = [run[column] for run in runs if run["library"] == library and run.get(column) is not None]
                cells.append(format(statistics.median(values), COLUMNS[column][1]) if values else "failed")
            print(f"| {library} {versions().get(library, '')} | {' | '.join(cells)} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--measurements", default=",".join(MEASUREMENTS), help="run these measurements, comma-separated, each as NAME or NAME=SECONDS (default: all)")
    parser.add_argument("--libraries", default=",".join(LIBRARIES), help="compare these libraries, comma-separated (default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="repeat the measurements, and print medians (default: %(default)s)")
    parser.add_argument("--seconds", type=int, help="change the duration of each measurement, for example of old-snapshot")
    parser.add_argument("--out", type=Path, default=TARGET / "jobs.jsonl", help="append the results to this file (default: %(default)s)")
    parser.add_argument("--node", action="store_true", help="compare only the libraries for Node.js, and build no others")
    options = parser.parse_args()
    libraries = [*options.libraries.split(","), "two-inserts"]
    if options.node:
        libraries = [library for library in libraries if LIBRARIES.get(library) is NODE]
    postmaster = int(sql("SELECT pg_read_file('postmaster.pid')").split()[0])
    results = []
    for number in range(options.rounds):
        for name, _, seconds in (choice.partition("=") for choice in options.measurements.split(",")):
            measurement = MEASUREMENTS[name]
            if measurement.get("once") and number > 0:
                continue
            if (seconds or options.seconds) and "seconds" in measurement["command"]:
                measurement["command"]["seconds"] = int(seconds or options.seconds)
            selected = [library for library in measurement.get("libraries", LIBRARIES) if library in libraries]
            # Each round has another order.
            first = number % max(len(selected), 1)
            for library in selected[first:] + selected[:first]:
                result = {"measurement": name, "library": library, "round": number + 1}
                began = time.monotonic()
                try:
                    result |= measure(library, measurement, postmaster)
                except (RuntimeError, subprocess.CalledProcessError, ValueError) as error:
                    result["error"] = f"{error} {getattr(error, 'stderr', None) or ''}"
                result["took"] = round(time.monotonic() - began, 1)
                results.append(result)
                print(json.dumps(result), file=sys.stderr, flush=True)
                with options.out.open("a") as file:
                    file.write(json.dumps(result) + "\n")
    report(results)
    if any("error" in result for result in results):
        sys.exit("some runs have failed")


if __name__ == "__main__":
    main()
