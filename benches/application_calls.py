#!/usr/bin/env python3
"""Measures PostgreSQL's CPU time and WAL for the calls of an application, next to a job table with SKIP LOCKED.

The calls run as `queen_producer` or `queen_consumer`, on a queue with default options. The server must run on this
machine, because the CPU time of its backend comes from /proc. Needs psycopg 3 and the login of a superuser.
"""

import argparse
import json
import random
import statistics
import sys
import uuid
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import psycopg

WORDS = ["north", "south", "blue", "heavy", "light", "spare", "outer", "inner", "round", "plain", "steel", "paper"]
WORDS += ["cable", "valve"]
SINGLES = 1000
BATCHES = 60
BATCH_SIZE = 100


class Case(NamedTuple):
    """The same work, done with queen and with the job table."""

    name: str
    role: str
    messages: int
    with_queen: Callable[[], None]
    with_table: Callable[[], None]


class Cost(NamedTuple):
    """The cost of one message."""

    cpu_us: float
    wal_bytes: float


def payload(rng: random.Random) -> str:
    """Return an order as JSON of about 250 bytes."""
    order = {
        "order": rng.randrange(10**9),
        "customer": uuid.UUID(int=rng.getrandbits(128)).hex,
        "paid": rng.random() < 0.5,
        "total": round(rng.uniform(1, 999), 2),
        "note": " ".join(rng.choices(WORDS, k=6)),
        "items": [{"sku": f"{rng.choice(WORDS)}-{rng.randrange(9999)}", "n": rng.randrange(1, 9)} for _ in range(3)],
    }
    return json.dumps(order)


class Benchmark:
    """A schema with the job table, and a queue of the same name."""

    def __init__(self, database: psycopg.Connection[Any]) -> None:
        self.database = database
        self.name = f"speed_{uuid.uuid4().hex[:6]}"
        rng = random.Random(1)
        self.singles = [payload(rng) for _ in range(SINGLES)]
        self.batches = [[payload(rng) for _ in range(BATCH_SIZE)] for _ in range(BATCHES)]

    def create(self) -> None:
        """Create the tables, the queue and its consumer group."""
        with self.database.transaction():
            for statement in [
                f"CREATE SCHEMA {self.name}",
                f"CREATE TABLE {self.name}.shop (id bigserial PRIMARY KEY, state text)",
                f"CREATE TABLE {self.name}.job "
                "(id bigserial PRIMARY KEY, due timestamptz NOT NULL DEFAULT now(), payload jsonb)",
                f"CREATE INDEX ON {self.name}.job (due, id)",
                *(
                    f"GRANT ALL ON {objects} {self.name} TO queen_producer, queen_consumer"
                    for objects in ("SCHEMA", "ALL TABLES IN SCHEMA", "ALL SEQUENCES IN SCHEMA")
                ),
                f"SELECT FROM queen.pop('{self.name}')",
            ]:
                self.database.execute(statement)

    def drop(self) -> None:
        """Drop what `create` has made."""
        self.database.execute(f"DROP SCHEMA {self.name} CASCADE")
        self.database.execute("SELECT queen.drop_queue(%s)", [self.name])

    def cases(self) -> list[Case]:
        """Return the cases. Each push is followed by the pop that takes its messages."""
        insert = f"INSERT INTO {self.name}.job (payload)"
        return [
            Case(
                "an INSERT and a push in one transaction",
                "queen_producer",
                SINGLES,
                partial(self.store_with_orders, f"SELECT message_id FROM queen.push('{self.name}', %s::jsonb)"),
                partial(self.store_with_orders, f"{insert} VALUES (%s::jsonb) RETURNING id"),
            ),
            Case(
                "pop of one, and ack_lease",
                "queen_consumer",
                SINGLES,
                partial(self.take_from_queen, 1, SINGLES),
                partial(self.take_from_table, 1, SINGLES),
            ),
            Case(
                f"push_many of {BATCH_SIZE}",
                "queen_producer",
                BATCHES * BATCH_SIZE,
                partial(
                    self.store_batches, f"SELECT message_id FROM queen.push_many('{self.name}', %s::text[]::jsonb[])"
                ),
                partial(self.store_batches, f"{insert} SELECT unnest(%s::text[]::jsonb[]) RETURNING id"),
            ),
            Case(
                f"pop of {BATCH_SIZE}, and ack_lease",
                "queen_consumer",
                BATCHES * BATCH_SIZE,
                partial(self.take_from_queen, BATCH_SIZE, BATCHES),
                partial(self.take_from_table, BATCH_SIZE, BATCHES),
            ),
        ]

    def store_with_orders(self, statement: str) -> None:
        """Store each single message in a transaction that also inserts a row."""
        for text in self.singles:
            with self.database.transaction():
                self.database.execute(f"INSERT INTO {self.name}.shop (state) VALUES ('new')")
                self.database.execute(statement, [text]).fetchall()

    def store_batches(self, statement: str) -> None:
        """Store each batch with one statement."""
        for texts in self.batches:
            self.database.execute(statement, [texts]).fetchall()

    def take_from_queen(self, size: int, calls: int) -> None:
        """Pop and acknowledge messages."""
        for _ in range(calls):
            rows = self.take(f"SELECT lease_id, payload FROM queen.pop('{self.name}', batch => {size})", size)
            self.database.execute("SELECT queen.ack_lease(%s)", [rows[0][0]])

    def take_from_table(self, size: int, calls: int) -> None:
        """Lease and delete jobs."""
        due = f"SELECT id FROM {self.name}.job WHERE due <= now() ORDER BY due, id LIMIT {size} FOR UPDATE SKIP LOCKED"
        lease = f"UPDATE {self.name}.job SET due = now() + '60 s' WHERE id = ANY (ARRAY({due})) RETURNING id, payload"
        for _ in range(calls):
            ids = [row[0] for row in self.take(lease, size)]
            self.database.execute(f"DELETE FROM {self.name}.job WHERE id = ANY (%s::bigint[])", [ids])

    def take(self, statement: str, size: int) -> list[Any]:
        """Return the rows of a statement. A short batch would falsify the cost per message."""
        rows = self.database.execute(statement).fetchall()
        if len(rows) != size:
            raise RuntimeError(f"expected {size} messages, but got {len(rows)}")
        return rows

    def counters(self) -> tuple[int, int]:
        """Return the backend's CPU time in nanoseconds, and the server's position in the WAL."""
        [(wal,)] = self.database.execute("SELECT pg_current_wal_insert_lsn() - '0/0'")
        return int(Path(f"/proc/{self.database.info.backend_pid}/schedstat").read_text().split()[0]), int(wal)

    def measure(self, case: Case, work: Callable[[], None]) -> Cost:
        """Do one side of a case with the case's role."""
        self.database.execute(f"SET ROLE {case.role}")
        try:
            cpu_before, wal_before = self.counters()
            work()
            cpu, wal = self.counters()
        finally:
            self.database.execute("RESET ROLE")
        return Cost((cpu - cpu_before) / 1000 / case.messages, (wal - wal_before) / case.messages)

    def run(self, rounds: int) -> dict[str, list[tuple[Cost, Cost]]]:
        """Return the costs of queen and of the job table in each round, by case."""
        costs: dict[str, list[tuple[Cost, Cost]]] = {}
        for _ in range(rounds):
            self.database.execute(f"VACUUM ANALYZE {self.name}.job")
            for case in self.cases():
                pair = self.measure(case, case.with_queen), self.measure(case, case.with_table)
                costs.setdefault(case.name, []).append(pair)
                self.database.execute(f"ANALYZE {self.name}.job")
        return costs


def median_cost(costs: list[Cost]) -> str:
    """Format the medians of CPU time and WAL."""
    cpu, wal = (statistics.median(column) for column in zip(*costs, strict=True))
    return f"{cpu:.1f} ({wal:.0f})"


def print_table(costs: dict[str, list[tuple[Cost, Cost]]]) -> None:
    """Print a table in Markdown."""
    print("| per message | queen: CPU in µs (WAL in bytes) | job table | ratio of CPU: median (lowest to highest) |")
    print("| --- | --- | --- | --- |")
    for name, pairs in costs.items():
        ratios = [queen.cpu_us / table.cpu_us for queen, table in pairs]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        queen, table = (median_cost(list(side)) for side in zip(*pairs, strict=True))
        print(f"| {name} | {queen} | {table} | {ratio} |")


def main() -> None:
    """Run the benchmark in the database that the arguments name."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dsn", required=True, help="connection string of a database with the extension")
    parser.add_argument("--rounds", type=int, default=7, help="how often each case runs (default: 7)")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    with psycopg.connect(arguments.dsn, autocommit=True, prepare_threshold=0) as database:
        process = Path(f"/proc/{database.info.backend_pid}/comm")
        if not process.exists() or process.read_text().strip() not in ("postgres", "postmaster"):
            sys.exit("cannot see the server's process in /proc; run this on the server's machine, without a pooler")
        benchmark = Benchmark(database)
        benchmark.create()
        try:
            print_table(benchmark.run(arguments.rounds))
        finally:
            benchmark.drop()


if __name__ == "__main__":
    main()
