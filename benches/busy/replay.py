"""Replays many dead letters with one call and with a plan, beside the UPDATE of a job table. README.md has the method."""

import argparse
import json
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from cases import queue, samples, table
from cluster import INSTALLED, Cluster, started

BATCH = 100
MOVE_ALL, PLAN, UPDATE = "`dlq_move_all`", "a plan, made and run", "a job table's `UPDATE`"
FAIL = """SELECT count(queen.ack(partition_id, transaction_id, 'dlq', lease_id => lease_id, error => 'no answer'))
            FROM queen.pop('q', batch => 1000)"""
START_PLAN = """SELECT queen.dlq_run((queen.dlq_plan('outage', 'it is back', filter => '{"queue": "q"}', rate => 100000,
                                                     canary => 0, max_records => 1000000) ->> 'planId')::uuid)"""


def fill(cluster: Cluster, way: str, count: int) -> None:
    """Create a database with so many dead letters. In the table, those are jobs that are never due."""
    if way == UPDATE:
        cluster.fresh(samples(), *table(count), "UPDATE job SET run_at = 'infinity'")
    else:
        cluster.fresh(samples(), *queue(count, BATCH))
        while cluster.sql("bench", FAIL) != "0":
            pass
    cluster.sql("bench", "VACUUM ANALYZE", "CHECKPOINT")


def replay(cluster: Cluster, way: str) -> None:
    """Let all dead letters wait for a consumer again."""
    if way == UPDATE:
        cluster.sql("bench", "UPDATE job SET run_at = now() WHERE run_at = 'infinity'")
    elif way == MOVE_ALL:
        cluster.sql("bench", "SELECT queen.dlq_move_all('q')")
    else:
        cluster.sql("bench", START_PLAN)
        while json.loads(cluster.sql("bench", "CALL queen.run_replays(60000)"))["running"]:
            pass


def measure(cluster: Cluster, way: str, count: int) -> tuple[float, float, float]:
    """Return the seconds of a replay, those of CPU time, and its megabytes of WAL."""
    fill(cluster, way, count)
    position = cluster.sql("bench", "SELECT pg_current_wal_insert_lsn()")
    began, cpu_before = time.monotonic(), cluster.cpu_micros()
    replay(cluster, way)
    seconds, cpu = time.monotonic() - began, (cluster.cpu_micros() - cpu_before) / 1e6
    wal = int(cluster.sql("bench", f"SELECT pg_current_wal_insert_lsn() - '{position}'")) / 1e6
    ready = (
        "count(*) FROM job WHERE run_at <= now()" if way == UPDATE else "pending FROM queen.queues WHERE queue = 'q'"
    )
    if (waiting := int(cluster.sql("bench", f"SELECT {ready}"))) != count:
        raise RuntimeError(f"{way} has replayed {waiting} of {count} dead letters")
    return seconds, cpu, wal


def main() -> None:
    """Let the ways take turns, and print the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bindir", type=Path, default=INSTALLED, help="PostgreSQL's programs, with queen installed")
    parser.add_argument("--against", type=Path, help="those of another build, to measure it in the same rounds")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--dead-letters", type=int, default=10_000, help=f"a multiple of {BATCH} (default: 10000)")
    options = parser.parse_args()
    if options.dead_letters <= 0 or options.dead_letters % BATCH:
        parser.error(f"--dead-letters must be a positive multiple of {BATCH}")
    results = defaultdict(list)
    with ExitStack() as cleanup:
        builds = [cleanup.enter_context(started(folder)) for folder in filter(None, [options.bindir, options.against])]
        turns = [(f"{way}, queen {one.version()}", one, way) for way in (MOVE_ALL, PLAN) for one in builds]
        for _ in range(options.rounds):
            for title, cluster, way in [*turns, (UPDATE, builds[0], UPDATE)]:
                results[title].append(measure(cluster, way, options.dead_letters))
    print(f"Medians of {options.rounds} rounds with {options.dead_letters:,} dead letters.\n")
    print("| replay | seconds | CPU seconds | WAL, MB |\n| --- | ---: | ---: | ---: |")
    for title, rounds in results.items():
        seconds, cpu, wal = map(median, zip(*rounds, strict=True))
        print(f"| {title} | {seconds:.2f} | {cpu:.2f} | {wal:.1f} |")


if __name__ == "__main__":
    main()
