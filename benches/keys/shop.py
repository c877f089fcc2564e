"""Fills the queue `shop` as docs/guides/events.md does: a key for each order, and a group for each service."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psycopg

Connection = psycopg.Connection[tuple[Any, ...]]

ORDERED = json.dumps({"handlers": [{"types": ["*"]}]})
UNORDERED = json.dumps({"handlers": [{"types": ["*"]}], "ordered": False})
GROUPS = {"payment": ORDERED, "analytics": UNORDERED, "inventory": ORDERED, "shipping": ORDERED}
TYPES = ("OrderPlaced", "InventoryReserved", "PaymentTaken")
ACTIVE_KEYS = 100
KEYS_PER_PUSH = 500
PRODUCERS = 2
# Housekeeping summarizes a key that has been quiet for 15 seconds.
SUMMARY_TIMEOUT_SECONDS = 90

PAYLOAD = """json_build_object('type', type, 'order', n, 'customer', mod(n * 7919, 100000), 'cents', mod(n, 9000),
                               'currency', 'EUR', 'sku', left(md5(n::text), 12), 'at', '2026-01-01T12:00:00Z')"""
PUSH = f"""SELECT max(message_id::text) FROM queen.push_batch((
               SELECT json_agg(json_build_object('queue', 'shop', 'partition', n::text, 'payload', {PAYLOAD}))
                 FROM generate_series(%s::bigint, %s) n, CAST(%s AS text) type))"""
MAKE_ROUND_DUE = "UPDATE queen.maintenance_progress SET due_at = now(), tidied_at = now()"
RUN_ROUND = "CALL queen.run_maintenance(600000)"


def connect(dsn: str) -> Connection:
    """Open a session that commits each statement, and does all its work in one process."""
    return psycopg.connect(dsn, autocommit=True, options="-c max_parallel_workers_per_gather=0 -c jit=off")


def value(db: Connection, query: str, *arguments: object) -> Any:
    """Return the only value of a query."""
    [(result,)] = db.execute(query, arguments or None)
    return result


def cpu_seconds(db: Connection) -> float:
    """Return the CPU time of the session's backend."""
    return int(Path(f"/proc/{db.info.backend_pid}/schedstat").read_text().split()[0]) / 1e9


def consume(group: str, counted: str = "*") -> str:
    """Return a statement that settles up to 1,500 events, and counts them."""
    arguments = "1500, max_partitions => 0, auto_ack => true, jsonb_payload => false"
    return f"SELECT count({counted}) FROM queen.pop('shop', '{group}', {arguments})"


def publish(db: Connection, first: int, last: int, events: int = len(TYPES)) -> str:
    """Give these keys their events, each in its own segment as after single calls. Return the id of a newest one."""
    ids: list[str] = [value(db, PUSH, first, last, kind) for kind in TYPES[:events]]
    return ids[-1]


def fill(dsn: str, keys: int, events: int = len(TYPES), readers: int = len(GROUPS), with_marks: bool = False) -> None:
    """Create the extension, and keys whose events the first `readers` groups have settled.

    The groups come last, so that no push has to write their delivery hints.
    """

    def produce(producer: int) -> None:
        with connect(dsn) as db:
            db.execute("SET synchronous_commit = off")
            for first in range(1 + producer * KEYS_PER_PUSH, keys + 1, PRODUCERS * KEYS_PER_PUSH):
                publish(db, first, min(keys, first + KEYS_PER_PUSH - 1), events)

    def settle(group: str) -> int:
        marks = with_marks and group == "payment"
        statement = consume(group, f"queen.process_once('event', message_id, '{group}')" if marks else "*")
        with connect(dsn) as db:
            db.execute("SET synchronous_commit = off")
            return sum(iter(lambda: int(value(db, statement)), 0))

    with connect(dsn) as db, ThreadPoolExecutor(len(GROUPS)) as threads:
        db.execute("CREATE EXTENSION queen")
        db.execute("SELECT queen.configure('shop')")
        list(threads.map(produce, range(PRODUCERS)))
        groups = list(GROUPS)[:readers]
        for group in groups:
            db.execute("SELECT queen.declare_events('shop', %s, %s)", [group, GROUPS[group]])
        settled = list(threads.map(settle, groups))
        if set(settled) != {keys * events}:
            raise RuntimeError(f"the groups have got {settled} of {keys * events} events")
        db.execute("VACUUM ANALYZE")


def add_other_groups(db: Connection, readers: int) -> None:
    """Let the groups that `fill` has left out begin at the end."""
    for group in list(GROUPS)[readers:]:
        db.execute("SELECT queen.configure_group('shop', %s, subscription_mode => 'new')", [group])
        db.execute("SELECT queen.declare_events('shop', %s, %s)", [group, GROUPS[group]])
        db.execute(consume(group))


def summarized_keys(db: Connection) -> int:
    """Return how many keys have a summary."""
    return int(value(db, "SELECT coalesce(sum(partitions), 0) FROM queen.queue_summary"))


def summarize(db: Connection, keys: int) -> str:
    """Run rounds of housekeeping until so many keys have a summary. Return a sentence about their cost."""
    if not value(db, "SELECT to_regclass('queen.queue_summary')"):
        return "This version has no summaries."
    rounds = 0
    seconds = 0.0
    cpu_before = cpu_seconds(db)
    progressed_at = time.monotonic()
    while (done := summarized_keys(db)) < keys:
        if time.monotonic() - progressed_at > SUMMARY_TIMEOUT_SECONDS:
            raise RuntimeError(f"housekeeping has summarized only {done} of {keys} keys")
        began = time.monotonic()
        db.execute(MAKE_ROUND_DUE)
        db.execute(RUN_ROUND)
        rounds += 1
        seconds += time.monotonic() - began
        if summarized_keys(db) > done:
            progressed_at = time.monotonic()
        else:
            time.sleep(16)
    cpu = cpu_seconds(db) - cpu_before
    db.execute("VACUUM ANALYZE queen.partition_summary, queen.queue_summary, queen.changed_partition")
    return f"{rounds} round(s) wrote the summaries in {seconds:.1f} s, with {cpu:.1f} s of CPU time."
