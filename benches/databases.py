"""Measures PostgreSQL's CPU time per job when the same jobs are in one database, or spread over four.

A producer enqueues each job in a transaction of its own, while workers with 16 places in all run the jobs of each key in
order, and complete each in the transaction of an INSERT. Each layout has a temporary server, and they take turns.
PG_CONFIG selects a PostgreSQL in which queen is installed.
"""

import argparse
import multiprocessing
import statistics
import subprocess
from contextlib import ExitStack
from multiprocessing.synchronize import Semaphore
from pathlib import Path
from queue import SimpleQueue

import psycopg
from cpu import cpu_seconds
from psycopg.rows import TupleRow
from queen_jobs import Worker, current_job, job

# The numbers of databases and of workers. The first is the base of the comparison.
LAYOUTS = [(1, 4), (4, 4), (1, 1)]
PLACES = 16
KEYS = 64
PORT = 6432
PROCESSES = multiprocessing.get_context("spawn")

# Of a worker's process.
connections: SimpleQueue[psycopg.Connection[TupleRow]] = SimpleQueue()
finished: Semaphore


@job("payments")
def book(number: int) -> None:
    connection = connections.get()
    with connection.transaction():
        connection.execute("INSERT INTO booking VALUES (%s)", [number])
        current_job().complete(connection)
    connections.put(connection)
    finished.release()


def work(url: str, places: int, counter: Semaphore) -> None:
    global finished
    finished = counter
    for _ in range(places):
        connections.put(psycopg.connect(url, autocommit=True))
    Worker(book, ordered=True, concurrency=places).run(url)


def cluster_sh(command: str, *arguments: str) -> str:
    functions = str(Path(__file__).resolve().parents[1] / "scripts/cluster.sh")
    return subprocess.check_output(["bash", "-euc", f'source "$0"; {command}', functions, *arguments], text=True)


class Layout:
    """A server with its databases and workers."""

    def __init__(self, databases: int, workers: int, cleanup: ExitStack) -> None:
        folder = cluster_sh("server mktemp -d").strip()
        cleanup.callback(cluster_sh, 'if is_up "$1"; then stop_cluster "$1" immediate; fi; rm -rf "$1"', folder)
        cluster_sh(f'new_cluster "$1" unused; start_cluster "$1" listen_addresses= port={PORT}', folder)
        self.postmaster = int(Path(folder, "data/postmaster.pid").read_text().split()[0])
        server = f"host={folder} port={PORT}"
        with psycopg.connect(f"{server} user=postgres dbname=template1", autocommit=True) as superuser:
            superuser.execute("CREATE EXTENSION queen")
            superuser.execute("CREATE ROLE shop LOGIN IN ROLE queen_admin")
            superuser.execute("CREATE TABLE booking (number int); GRANT INSERT ON booking TO shop")
            for number in range(databases):
                superuser.execute(f"CREATE DATABASE shop{number}")
        urls = [f"{server} user=shop dbname=shop{number}" for number in range(databases)]
        self.producers = [cleanup.enter_context(psycopg.connect(url, autocommit=True)) for url in urls]
        self.finished = PROCESSES.Semaphore(0)
        for number in range(workers):
            worker = PROCESSES.Process(target=work, args=(urls[number % databases], PLACES // workers, self.finished))
            worker.start()
            cleanup.callback(worker.kill)

    def measure(self, jobs: int) -> float:
        """Runs jobs, and returns the CPU time of each in µs."""
        before = cpu_seconds(self.postmaster)
        for number in range(jobs):
            key = number % KEYS
            book.with_options(key=str(key)).enqueue(self.producers[key % len(self.producers)], number)
        if not all(self.finished.acquire(timeout=60) for _ in range(jobs)):
            raise TimeoutError("no job has ended for a minute")
        return (cpu_seconds(self.postmaster) - before) / jobs * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="measure each layout so often (default: 5)")
    parser.add_argument("--jobs", type=int, default=800, help="run so many jobs in a round (default: 800)")
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    with ExitStack() as cleanup:
        layouts = [Layout(databases, workers, cleanup) for databases, workers in LAYOUTS]
        # The first round creates the partitions, and fills the sessions' caches.
        _, *rounds = [[layout.measure(options.jobs) for layout in layouts] for _ in range(options.rounds + 1)]
    base = statistics.median(times[0] for times in rounds)
    print("| databases | workers | CPU time per job, µs | range | ratio |\n| ---: | ---: | ---: | ---: | ---: |")
    for (databases, workers), times in zip(LAYOUTS, zip(*rounds, strict=True), strict=True):
        median = statistics.median(times)
        print(f"| {databases} | {workers} | {median:.0f} | {min(times):.0f}–{max(times):.0f} | {median / base:.2f} |")


if __name__ == "__main__":
    main()
