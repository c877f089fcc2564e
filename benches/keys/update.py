"""Checks that many keys of an older version give the same answers after an update and after a plain restore.

OLD and NEW are folders that `make install DESTDIR=…` of the two versions has filled. Run it as root.
"""

import argparse
import shutil
import sys
import time
from itertools import zip_longest
from pathlib import Path
from typing import Any

import shop
from shop import Connection, connect, value

sys.path.append(str(Path(__file__).resolve().parents[2]))
from benches.upgrade import PRIMARY, Lab

Answers = dict[str, list[tuple[Any, ...]]]


def add_unsettled_events(db: Connection, keys: int) -> dict[str, str]:
    """Add backlogs in old and new keys, a dead letter, a retry, an erased key and a pause. Return the questions.

    No answer depends on the time of day, or on the counters that a restart resets.
    """
    since = value(db, "SELECT now()::text")
    shop.publish(db, 1, 20)
    message_id = shop.publish(db, keys + 1, keys + shop.ACTIVE_KEYS)
    for statement in [
        shop.consume("inventory"),
        "SELECT queen.nack(lease_id, transaction_id, 'refused', 'dlq') FROM queen.pop('shop', 'payment')",
        "SELECT queen.nack(lease_id, transaction_id, 'timeout', delay => '1 day') FROM queen.pop('shop', 'analytics')",
        "SELECT queen.seek('shop', 'payment', to_timestamp => '2000-01-01', partition => '50')",
        "SELECT queen.erase('shop', '60', 'test')",
        "SELECT queen.pause_group('shop', 'shipping')",
    ]:
        db.execute(statement)
    # Housekeeping would remove the erased key if it stayed empty.
    shop.publish(db, 60, 60)
    groups = f"unnest(ARRAY{list(shop.GROUPS)}) g"
    return {
        "queues": """SELECT partitions, messages, pending, processing, dead_letters, retained_bytes, segments,
                            oldest_pending_at FROM queen.queues""",
        "consumer_groups": """SELECT consumer_group, partitions, pending, processing, oldest_pending_at, settled,
                                     partitions_with_lag, total_lag, paused_at FROM queen.consumer_groups ORDER BY 1""",
        "depths": "SELECT to_jsonb(d) - 'reason' - 'retries' FROM queen.depths() d ORDER BY consumer_group",
        "group_lag": "SELECT consumer_group, pending, distribution[1] FROM queen.group_lag('shop') ORDER BY 1",
        "has_work": f"SELECT queen.has_work('shop', g) FROM {groups}",
        "count_jobs": """SELECT queen.count_jobs('{"queue": "shop"}', 60000)""",
        "lagging partitions": "SELECT * FROM queen.partition_list('shop', 'payment', 'lag')",
        "last written partitions": "SELECT * FROM queen.partition_list('shop', sort => 'last_write')",
        "newest messages": "SELECT message_id, status, payload_text FROM queen.messages('shop', max_rows => 1000)",
        "tail": "SELECT partition_ids, offsets FROM queen.tail_messages('shop')",
        "search by id": f"SELECT partition_ids, offsets FROM queen.find_messages('{message_id}', max_ms => 60000)",
        "seek_preview": f"SELECT * FROM queen.seek_preview('shop', 'inventory', to_timestamp => '{since}')",
    }


def ask(db: Connection, questions: dict[str, str]) -> Answers:
    """Return the rows of each question."""
    return {name: db.execute(query).fetchall() for name, query in questions.items()}


def compare(db: Connection, title: str, questions: dict[str, str], expected: Answers) -> bool:
    """Print and return whether all answers are the expected ones."""
    began = time.monotonic()
    answers = ask(db, questions)
    different = [name for name in questions if answers[name] != expected[name]]
    same = len(questions) - len(different)
    print(f"{title}: {same} of {len(questions)} answers are the same ({time.monotonic() - began:.1f} s)", flush=True)
    for name in different:
        old, new = next(rows for rows in zip_longest(expected[name], answers[name]) if rows[0] != rows[1])
        print(f"  {name}\n    was {old}\n    is  {new}")
    return not different


def check(lab: Lab, options: argparse.Namespace) -> bool:
    """Fill the old version, bring the data to the new one in both ways, and return whether all is the same."""
    # A template gets no background worker, which would write summaries before the first comparison.
    for database in ("updated", "restored"):
        lab.sql("postgres", f"CREATE DATABASE {database} IS_TEMPLATE true")
    shop.fill(lab.dsn("updated"), options.keys)
    with connect(lab.dsn("updated")) as db:
        questions = add_unsettled_events(db, options.keys)
        expected = ask(db, questions)
    lab.run("pg_dump", "-d", lab.dsn("updated"), "-f", "dump.sql")

    lab.install(options.new)
    lab.control("restart", PRIMARY)
    began = time.monotonic()
    lab.sql("updated", "ALTER EXTENSION queen UPDATE")
    print(f"update of {options.keys:,} keys: {time.monotonic() - began:.2f} s")
    began = time.monotonic()
    lab.run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", lab.dsn("restored"), "-f", "dump.sql")
    print(f"plain restore: {time.monotonic() - began:.1f} s")

    results = []
    for database in ("updated", "restored"):
        with connect(lab.dsn(database)) as db:
            results.append(compare(db, f"{database}, without summaries", questions, expected))
            print(shop.summarize(db, options.keys + shop.ACTIVE_KEYS))
            results.append(compare(db, f"{database}, with summaries", questions, expected))
            faults = db.execute("SELECT * FROM queen.verify()").fetchall()
            print(f"{database}: verify finds {faults[:3] or 'nothing'}")
            results.append(not faults)
    return all(results)


def main() -> None:
    """Run the check, and clean up."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, metavar="OLD")
    parser.add_argument("new", type=Path, metavar="NEW")
    parser.add_argument("--keys", type=int, default=100_000)
    options = parser.parse_args()
    lab = Lab()
    try:
        lab.install(options.old)
        lab.run("initdb", "-D", str(PRIMARY), "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
        lab.control("start", PRIMARY)
        sys.exit(0 if check(lab, options) else 1)
    finally:
        if (lab.folder / str(PRIMARY) / "postmaster.pid").exists():
            lab.control("stop", PRIMARY)
        shutil.rmtree(lab.folder)


if __name__ == "__main__":
    main()
