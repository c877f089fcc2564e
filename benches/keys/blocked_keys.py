"""What many blocked keys cost after an outage, and how long one command takes to free them. README.md has the method."""

import argparse
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from calls import Call, counters, measure, recurring, scrape
from many_keys import create, drop
from psycopg.conninfo import make_conninfo
from shop import KEYS_PER_PUSH, ORDERED, PUSH, TYPES, Connection, connect, consume, summarize, value

DATABASE = "blocked_keys"
POP = "queen.pop('shop', 'payment', 1000, max_partitions => 0, lease_seconds => 3600"
FAIL = f"SELECT count(queen.ack(partition_id, transaction_id, 'dlq', 'payment', lease_id)) FROM {POP})"
COUNT_BLOCKED = "SELECT queen.count_blocked_keys('shop', 'payment')"


def publish(db: Connection, keys: int, kind: str, settle: str) -> None:
    """Give each key an event, and run `settle` for those that the group gets."""
    for first in range(1, keys + 1, KEYS_PER_PUSH):
        db.execute(PUSH, [first, min(keys, first + KEYS_PER_PUSH - 1), kind])
        while value(db, settle):
            pass


def print_costs(db: Connection, dsn: str) -> None:
    """Print a row for each call of a subscriber and of monitoring."""
    push = """SELECT queen.push('shop', '{"type": "OrderPlaced"}', 'healthy')"""
    pop = f"SELECT queen.ack_lease(lease_id) FROM queen.pop_events('shop', 'payment', '{ORDERED}', 16)"
    blocked = value(db, COUNT_BLOCKED)
    db.execute("VACUUM ANALYZE")
    db.execute("DROP FUNCTION IF EXISTS iso_ms, iso_us")
    # Otherwise this session would report its buffers during the first call.
    counters(db)
    for call in (
        Call("pop and ack of a healthy key", pop, (push, pop, push, pop, push)),
        recurring("empty pop", pop),
        recurring("has_work", "SELECT queen.has_work('shop', 'payment')"),
        recurring("count_blocked_keys", COUNT_BLOCKED),
        recurring("problems()", "SELECT * FROM queen.problems()"),
        scrape(),
    ):
        cost = measure(dsn, call)
        print(f"| {call.name} | {blocked:,} | {cost.buffers:,.0f} | {cost.cpu_ms:,.1f} |", flush=True)


def subscribe(dsn: str, has_ended: threading.Event) -> dict[str, list[str]]:
    """Complete events until the command has ended and none is left. Return the types that each key has got."""
    received: dict[str, list[str]] = {}
    with connect(dsn) as db:
        while True:
            is_last = has_ended.is_set()
            rows = db.execute(f"SELECT partition, payload ->> 'type' FROM {POP}, auto_ack => true)").fetchall()
            for key, kind in rows:
                received.setdefault(key, []).append(kind)
            if not rows:
                if is_last:
                    return received
                db.execute("CALL queen.wait('shop', 'payment', 100)")


def free_keys(db: Connection, dsn: str, options: argparse.Namespace) -> None:
    """Run the command beside a consumer, check the order of each key, and print the times."""
    arguments = f"dlq replay --queue shop --group payment --blocking --rate {options.rate}"
    command = [options.sidecar.resolve(), *arguments.split(), "--reason", "outage", "--remediation", "it is back"]
    has_ended = threading.Event()
    _, wal_before = counters(db)
    with ThreadPoolExecutor(1) as threads:
        received = threads.submit(subscribe, dsn, has_ended)
        began = time.monotonic()
        try:
            subprocess.run(command, env={"DATABASE_URL": dsn}, stdout=subprocess.DEVNULL, check=True)
        finally:
            has_ended.set()
        freed = time.monotonic() - began
    completed = time.monotonic() - began
    in_order = sum(kinds == list(TYPES[1:]) for kinds in received.result().values())
    if in_order != options.keys or value(db, COUNT_BLOCKED):
        raise RuntimeError(f"{in_order} of {options.keys} keys are in order, and {value(db, COUNT_BLOCKED)} blocked")
    wal_mb = (counters(db)[1] - wal_before) / 1e6
    print(f"\n`queen {arguments}` freed {options.keys:,} keys in {freed:.1f} s.")
    print(f"After {completed:.1f} s and {wal_mb:,.0f} MB of WAL, all their events were completed, in order.")


def main() -> None:
    """Measure beside idle keys, block them, measure again, and free them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dsn", required=True, help="a superuser on a throwaway server of this machine")
    parser.add_argument("--keys", type=int, default=100_000, help="the number of keys to block")
    parser.add_argument("--rate", type=int, default=100_000, help="the most replays per second")
    parser.add_argument("--sidecar", type=Path, default=Path("target/release/queen"), help="the program")
    options = parser.parse_args()
    if options.keys < 100:
        parser.error("--keys must be at least 100, because a smaller queue gets no summaries")
    if not options.sidecar.is_file():
        parser.error(f"there is no sidecar {options.sidecar}: build it, or name another with --sidecar")

    dsn = make_conninfo(options.dsn, dbname=DATABASE)
    with connect(options.dsn) as admin:
        create(admin, DATABASE, "template0")
        try:
            with connect(dsn) as db:
                db.execute("CREATE EXTENSION queen")
                db.execute("SELECT queen.declare_events('shop', 'payment', %s)", [ORDERED])
                publish(db, options.keys, TYPES[0], consume("payment"))
                summarize(db, options.keys)
                print("| call | blocked keys | buffers | CPU ms |\n| --- | ---: | ---: | ---: |")
                print_costs(db, dsn)
                for kind in TYPES[1:]:
                    publish(db, options.keys, kind, FAIL)
                print_costs(db, dsn)
                free_keys(db, dsn, options)
        finally:
            drop(admin, DATABASE)


if __name__ == "__main__":
    main()
