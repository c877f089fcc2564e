"""Finds what queen can store, but the data set lacks. An update could destroy that without a test noticing."""

import json

from database import Database

# What `fill` leaves out, and why. The expect file keeps this list as it was at the release.
REASONS = {
    "version_history.updated_from": "only an update sets it; the dumps of older releases get such a row",
    "processed_message.consumer_groups": "only 0.2.0 to 0.4.0 have written it; their dumps have such rows",
    "setup_event": "housekeeping empties it in a database with queues; backups.rs dumps such rows",
    "flow.is_stalled": "a hint, which each count of the flow writes again",
}


def find_gaps(db):
    """Returns the dumped tables that are empty, their columns that are always NULL or false, and the queue options
    that have the same value in all queues."""
    gaps = []
    tables = (
        "SELECT c.relname FROM pg_extension e JOIN pg_class c ON c.oid = ANY (e.extconfig) "
        "WHERE e.extname = 'queen' AND c.relkind = 'r' ORDER BY 1"
    )
    for table in (row["relname"] for row in db.rows(tables)):
        rows = [row["row"] for row in db.rows(f"SELECT to_jsonb(t) AS row FROM ONLY queen.{table} t")]
        if not rows:
            gaps.append(table)
            continue
        gaps += [f"{table}.{c}" for c in rows[0] if all(row[c] is None or row[c] is False for row in rows)]
    options = (
        "SELECT o.key FROM queen.queue q, jsonb_each(q.options::jsonb) o GROUP BY 1 "
        "HAVING count(DISTINCT o.value) = 1 AND count(*) = (SELECT count(*) FROM queen.queue) ORDER BY 1"
    )
    return gaps + [f"option {row['key']}" for row in db.rows(options)]


def report_gaps(db, reasons):
    """Prints each gap without a reason, and each reason without a gap. Returns the exit status."""
    found = find_gaps(db)
    problems = [
        f"the data set has nothing in {gap}: store it in tests/upgrade/stored_*.py, "
        f'or add this line to REASONS in tests/upgrade/gaps.py: "{gap}": "REASON",'
        for gap in found
        if gap not in reasons
    ]
    problems += [f"the data set has {gap}: remove its reason" for gap in reasons if gap not in found]
    for problem in problems:
        print(f"FAIL {problem}")
    print(f"{len(found)} gaps, {len(problems)} problems")
    return int(bool(problems))


def gaps(options):
    with open(options.expect) as file:
        return report_gaps(Database(options.dsn), json.load(file)["gaps"])
