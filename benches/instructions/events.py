"""Counts the instructions that a backend runs for an event with a key. README.md has the method."""

import argparse
import tempfile
from pathlib import Path

from count import Call, Cluster, print_table

KEYS = 160
LEASES = 16
SINGLE = '{"handlers": [{"types": ["a"]}]}'
BATCH = f'{{"handlers": [{{"types": ["a"], "batch": {LEASES}}}]}}'
GROUPS = {"single": SINGLE, "several": SINGLE, "batch": BATCH}
PUBLISH = """SELECT queen.push('q', '{{"type": "a"}}', ({key})::text)"""
PUBLISH_TO_ALL = PUBLISH.format(key="n") + f" FROM generate_series(1, {KEYS}) n"
DRAIN = [
    f"SELECT queen.ack_lease(lease_id) FROM queen.pop_events('q', '{group}', '{settings}', 10000)"
    for group, settings in GROUPS.items()
]
UNIQUE = "SELECT queen.push('jobs', '0', NULL, 'key', unique_until => 'started')"
MARK = "'event', ARRAY[message_id], 'single'"


def pop(group: str, leases: int = 1) -> str:
    """Return the call that pops for one of the groups."""
    return f"queen.pop_events('q', '{group}', '{GROUPS[group]}', {leases})"


def calls() -> dict[str, Call]:
    """Return the calls. Those that consume divide by zero if they find too few events."""
    several = f"queen.ack_leases(ARRAY(SELECT lease_id FROM {pop('several', LEASES)}))"
    once = f"queen.finish_once(queen.begin_once({MARK}) ->> 'transaction', {MARK}, lease_id)"
    return {
        "empty pop": Call(f"SELECT FROM {pop('single')}", [PUBLISH_TO_ALL, *DRAIN], repeats=20),
        "publish": Call(PUBLISH.format(key="nextval('keys')"), repeats=20),
        "publish, new key": Call(PUBLISH.format(key="-nextval('keys')"), repeats=20),
        "pop and ack, 1 lease": Call(
            f"SELECT 1 / count(queen.ack_lease(lease_id)) FROM {pop('single')}", [*DRAIN, PUBLISH_TO_ALL], repeats=20
        ),
        f"pop and ack, {LEASES} leases": Call(
            f"SELECT 1 / (count(messages) / {LEASES}) FROM {several}", repeats=8, events=LEASES
        ),
        f"pop and ack, batch of {LEASES} keys": Call(
            f"SELECT 1 / count(queen.ack_lease(lease_id)) FROM {pop('batch')}", repeats=8, events=LEASES
        ),
        "duplicate of a unique job": Call(UNIQUE, repeats=20),
        "pop and once": Call(f"SELECT 1 / count({once}) FROM {pop('single')}", repeats=20),
        "publish, idle key": Call(
            PUBLISH.format(key="nextval('keys')"), [*DRAIN, "SELECT setval('keys', 1), queen.maintain()"], repeats=20
        ),
    }


def count(cluster: Cluster) -> dict[str, int]:
    """Return the instructions of each call, for one event."""
    setup = ["CREATE SEQUENCE keys"]
    setup += ["SELECT queen.push('jobs', '0')", "SELECT queen.ack_lease(lease_id) FROM queen.pop('jobs')"]
    cluster.backend([*setup, *DRAIN, *[PUBLISH_TO_ALL, *DRAIN] * 5])
    return cluster.measure(calls())


def main() -> None:
    """Print a line for each call, with a column for each build."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", type=Path, help="the bin folder of a PostgreSQL with queen installed")
    columns = []
    for build in parser.parse_args().builds:
        with tempfile.TemporaryDirectory(prefix="queen-instructions-") as folder:
            columns.append(count(Cluster(build.resolve(), Path(folder))))
    print_table(columns)


if __name__ == "__main__":
    main()
