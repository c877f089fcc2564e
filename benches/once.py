"""Measures exactly-once handlers in Python: events per second, and the CPU time of all processes for each event.

Three ordered subscribers, each a process with 16 worker slots, insert a row for every event. An event counts when all
three have committed it. Events have 200 bytes and up to 1,000 keys, and are published 100 at once. Each handler
has a database on one temporary server, reached through its socket without a password. They take turns, after a round
that warms them up. PG_CONFIG selects a PostgreSQL in which queen is installed.
"""

import argparse
import json
import multiprocessing
import time
from contextlib import ExitStack
from enum import Enum
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import psycopg
from cpu import cpu_seconds
from databases import cluster_sh
from psycopg_pool import ConnectionPool
from queen_jobs import Subscriber, current_job, once

GROUPS = ["billing", "inventory", "search"]
SLOTS = 16
POOL_SIZE = 4
KEYS = 1000
BATCH = 100
PORT = 6433
ROUND_TIMEOUT_SECONDS = 300

Event = dict[str, Any]


class Handler(Enum):
    CONNECT = "manual steps, a connection for each event"
    MANUAL = "manual steps on a pool"
    ONCE = "`once` on a pool"
    BATCHES = f"`once`, batches of up to {BATCH}"


# A round takes a few seconds for each handler.
EVENTS_IN_A_ROUND = {Handler.CONNECT: 120, Handler.MANUAL: 1000, Handler.ONCE: 1000, Handler.BATCHES: 5000}


class Figures(NamedTuple):
    """The rate of a round, and its CPU time for each event."""

    rate: float
    server_ms: float
    total_ms: float


def serve(url: str, group: str, handler: Handler) -> None:
    """Run one service."""
    subscriber = Subscriber("shop", group, concurrency=SLOTS)
    # `once` leaves one connection free.
    size = POOL_SIZE + (handler in (Handler.ONCE, Handler.BATCHES))
    pool = ConnectionPool(url, min_size=POOL_SIZE, max_size=size, open=handler is not Handler.CONNECT)

    def book(event: Event, tx: psycopg.Connection) -> None:
        tx.execute("INSERT INTO booking VALUES (%s, %s)", [group, event["number"]])

    def book_all(events: list[Event], tx: psycopg.Connection) -> None:
        tx.execute("INSERT INTO booking SELECT %s, unnest(%s::int[])", [group, [event["number"] for event in events]])

    def book_manually(event: Event) -> None:
        with psycopg.connect(url) if handler is Handler.CONNECT else pool.connection() as connection:
            if current_job().first_time(connection):
                book(event, connection)
            current_job().complete(connection)

    if handler is Handler.BATCHES:
        subscriber.on("Paid", batch=BATCH)(once(pool)(book_all))
    elif handler is Handler.ONCE:
        subscriber.on("Paid")(once(pool)(book))
    else:
        subscriber.on("Paid")(book_manually)
    subscriber.run(url)


class Shop:
    """A database with its three services."""

    def __init__(self, server: str, handler: Handler, cleanup: ExitStack) -> None:
        url = f"{server} user=shop dbname={handler.name.lower()}"
        self.connection = cleanup.enter_context(psycopg.connect(url, autocommit=True))
        self.pids: list[int] = []
        for group in GROUPS:
            service = multiprocessing.get_context("spawn").Process(target=serve, args=(url, group, handler))
            service.start()
            cleanup.callback(service.kill)
            assert service.pid
            self.pids.append(service.pid)

    def measure(self, events: int, postmaster: int) -> Figures:
        """Publish events, and check that each service books each of them once."""
        self.connection.execute("TRUNCATE booking")
        server_before = cpu_seconds(postmaster)
        services_before = sum(map(cpu_seconds, self.pids))
        began = time.monotonic()
        for first in range(0, events, BATCH):
            self.publish(range(first, min(first + BATCH, events)))
        rows = events * len(GROUPS)
        while self.connection.execute("SELECT count(*) FROM booking").fetchall()[0][0] < rows:
            if time.monotonic() - began > ROUND_TIMEOUT_SECONDS:
                raise TimeoutError("the services have not booked all events")
            time.sleep(0.05)
        seconds = time.monotonic() - began
        server = cpu_seconds(postmaster) - server_before
        services = sum(map(cpu_seconds, self.pids)) - services_before
        if self.connection.execute("SELECT count(*), count(DISTINCT booking) FROM booking").fetchone() != (rows, rows):
            raise RuntimeError("an event was booked twice")
        return Figures(events / seconds, server / events * 1000, (server + services) / events * 1000)

    def publish(self, numbers: range) -> None:
        """Publish events with one statement."""
        items = [
            {"queue": "shop", "partition": str(n % KEYS), "payload": {"type": "Paid", "number": n, "note": "x" * 157}}
            for n in numbers
        ]
        self.connection.execute("SELECT count(*) FROM queen.push_items(%s)", [json.dumps(items)])


def start_server(cleanup: ExitStack) -> tuple[str, int]:
    """Start a server with a database for each handler, and return its address and its process id."""
    folder = cluster_sh("server mktemp -d").strip()
    cleanup.callback(cluster_sh, 'if is_up "$1"; then stop_cluster "$1" immediate; fi; rm -rf "$1"', folder)
    cluster_sh(f'new_cluster "$1" unused; start_cluster "$1" listen_addresses= port={PORT} max_connections=200', folder)
    server = f"host={folder} port={PORT}"
    with psycopg.connect(f"{server} user=postgres dbname=template1", autocommit=True) as superuser:
        superuser.execute("CREATE EXTENSION queen")
        superuser.execute("CREATE ROLE shop LOGIN IN ROLE queen_producer, queen_consumer")
        superuser.execute("CREATE TABLE booking (service text, number int); GRANT ALL ON booking TO shop")
        for handler in Handler:
            superuser.execute(f"CREATE DATABASE {handler.name.lower()}")
    return server, int(Path(folder, "data/postmaster.pid").read_text().split()[0])


def print_table(runs: dict[Handler, list[Figures]]) -> None:
    """Print the medians."""
    base = median(run.rate for run in runs[Handler.CONNECT])
    print("| handler | events/s | range | ratio | CPU ms per event | of which PostgreSQL |")
    print("| --- | ---: | ---: | ---: | ---: | ---: |")
    for handler, rounds in runs.items():
        rate, server_ms, total_ms = map(median, zip(*rounds, strict=True))
        spread = f"{min(rounds).rate:,.0f} to {max(rounds).rate:,.0f}"
        print(f"| {handler.value} | {rate:,.0f} | {spread} | {rate / base:.1f} | {total_ms:.1f} | {server_ms:.1f} |")


def main() -> None:
    """Run the rounds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="measure each handler so often (default: 3)")
    parser.add_argument("--scale", type=float, default=1, help="multiply the events of a round by this (default: 1)")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale < 0.01:
        parser.error("--rounds must be at least 1, and --scale at least 0.01")
    runs: dict[Handler, list[Figures]] = {handler: [] for handler in Handler}
    with ExitStack() as cleanup:
        server, postmaster = start_server(cleanup)
        shops = {handler: Shop(server, handler, cleanup) for handler in Handler}
        for _ in range(1 + options.rounds):
            for handler, shop in shops.items():
                runs[handler].append(shop.measure(round(EVENTS_IN_A_ROUND[handler] * options.scale), postmaster))
    print_table({handler: rounds[1:] for handler, rounds in runs.items()})


if __name__ == "__main__":
    main()
