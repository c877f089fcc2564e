"""What a queue with a key for each order costs, by the number of its idle keys. README.md has the method."""

import argparse
import re
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import astuple, dataclass, field
from functools import partial
from pathlib import Path

import shop
import waits
from calls import Call, Cost, calls, counters, measure
from psycopg import sql
from psycopg.conninfo import make_conninfo
from shop import Connection, connect, value

COPY = "many_keys_copy"
DESCRIPTION = "SELECT (SELECT shobj_description(oid, 'pg_database') FROM pg_database WHERE datname = %s)"
SIZES = """SELECT relname, pg_total_relation_size(oid) / %s FROM pg_class
            WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND pg_table_size(oid) > 65536 ORDER BY 2 DESC"""


@dataclass
class Results:
    """The figures by name, with an item for each size."""

    costs: dict[str, list[Cost]] = field(default_factory=lambda: defaultdict(list))
    seconds: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))


def drop(admin: Connection, name: str) -> None:
    """Drop a database if it exists."""
    if value(admin, "SELECT count(*) FROM pg_database WHERE datname = %s", name):
        admin.execute(f"ALTER DATABASE {name} IS_TEMPLATE false")
        admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


def create(admin: Connection, name: str, original: str) -> None:
    """Create a database anew. It is a template, so that no background worker adds to the counts."""
    drop(admin, name)
    admin.execute(f"CREATE DATABASE {name} TEMPLATE {original} STRATEGY FILE_COPY IS_TEMPLATE true")


def prepare(admin: Connection, name: str, keys: int, options: argparse.Namespace) -> None:
    """Fill a database with idle keys, and describe that in its comment, which also marks it as complete."""
    dsn = make_conninfo(options.dsn, dbname=name)
    create(admin, name, "template0")
    began = time.monotonic()
    shop.fill(dsn, keys, options.events, options.readers, with_marks=options.marks)
    filling = f"{keys:,} keys with {options.events} event(s) and {options.readers} reader(s) were filled in {time.monotonic() - began:.0f} s."
    with connect(dsn) as db:
        summaries = shop.summarize(db, keys)
        shop.add_other_groups(db, options.readers)
        sizes = db.execute(SIZES, [keys]).fetchall()
    tables = ", ".join(f"{table} {size}" for table, size in sizes if size)
    text = f"{filling} {summaries} A key takes {sum(size for _, size in sizes):,} bytes with indexes: {tables}."
    admin.execute(sql.SQL("COMMENT ON DATABASE {} IS {}").format(sql.Identifier(name), text))


def measure_copy(keys: int, options: argparse.Namespace, results: Results) -> None:
    """Add the active keys to the copy, and run the chosen measurements."""
    dsn = make_conninfo(options.dsn, dbname=COPY)

    def add_active_keys(after: int) -> list[Call]:
        with connect(dsn) as db:
            db.execute("SELECT queen.drop_consumer_group('late')")
            db.execute("UPDATE queen.maintenance_progress SET due_at = now() + interval '30 s'")
            since = value(db, "SELECT now()::text")
            message_id = shop.publish(db, after + 1, after + shop.ACTIVE_KEYS)
            # Otherwise this session would report its buffers during the first call.
            counters(db)
        return calls(message_id, after + shop.ACTIVE_KEYS, since)

    def run(call: Call) -> None:
        results.costs[call.name].append(measure(dsn, call))
        print(f"{keys:,} keys, {call.name}: {results.costs[call.name][-1].cpu_ms:,.0f} ms", file=sys.stderr)

    chosen = [call for call in add_active_keys(keys) if re.search(options.only, call.name)]
    for call in (one for one in chosen if not one.must_grow):
        run(call)

    # The calls have read the active keys, and may have summarized them.
    add_active_keys(keys + shop.ACTIVE_KEYS)
    timed: dict[str, Callable[[], float]] = {
        page: partial(waits.load_page, dsn, options.sidecar, options.port, paths) for page, paths in waits.PAGES.items()
    }
    timed["the first event after a resume"] = partial(waits.first_event_after_resume, dsn)
    timed["the latest timer during a round"] = partial(waits.latest_timer, dsn)
    for name, wait in timed.items():
        if re.search(options.only, name):
            results.seconds[name].append(wait())

    # These come last, because they destroy the queue.
    for call in (one for one in chosen if one.must_grow):
        run(call)


def print_tables(sizes: list[int], results: Results) -> None:
    """Print the figures that have all sizes. The ratio compares the buffers of the last size with those of the first."""
    titles = "".join(f" {keys:,} keys: CPU ms | buffers | WAL kB | memory MB |" for keys in sizes)
    print(f"\n| call |{titles} ratio of buffers |\n| --- |{' ---: |' * (4 * len(sizes) + 1)}")
    for name, costs in results.costs.items():
        if len(costs) == len(sizes):
            cells = "".join(f" {figure:,.0f} |" for cost in costs for figure in astuple(cost))
            print(f"| {name} |{cells} {max(1, costs[-1].buffers) / max(1, costs[0].buffers):.2f} |")
    titles = "".join(f" {keys:,} keys: ms |" for keys in sizes)
    print(f"\n| wait for |{titles}\n| --- |{' ---: |' * len(sizes)}")
    for name, seconds in results.seconds.items():
        if len(seconds) == len(sizes):
            print(f"| {name} |{''.join(f' {one * 1000:,.0f} |' for one in seconds)}")


def main() -> None:
    """Measure each size, and print the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dsn", required=True, help="a superuser on a throwaway server of this machine")
    parser.add_argument("--keys", type=int, nargs="+", default=[100_000, 1_000_000], help="the numbers of idle keys")
    parser.add_argument("--events", type=int, choices=(1, 2, 3), default=3, help="of each idle key")
    parser.add_argument("--readers", type=int, choices=(1, 2, 3, 4), default=4, help="groups that read the idle keys")
    parser.add_argument("--marks", action="store_true", help="let one group call process_once for each event")
    parser.add_argument("--only", default="", help="a regular expression for the names of the rows")
    parser.add_argument("--keep", action="store_true", help="keep the filled databases for later runs")
    parser.add_argument("--sidecar", type=Path, default=Path("target/release/queen"), help="the program")
    parser.add_argument("--port", type=int, default=6460, help="for the sidecar, on 127.0.0.1")
    options = parser.parse_args()
    if min(options.keys) < 100:
        parser.error("--keys must be at least 100, because a smaller queue gets no summaries")
    if not options.sidecar.is_file() and any(re.search(options.only, page) for page in waits.PAGES):
        parser.error(f"there is no sidecar {options.sidecar}: build it, or name another with --sidecar")

    results = Results()
    with connect(options.dsn) as admin:
        try:
            for keys in options.keys:
                name = f"many_keys_{keys}_{options.events}_{options.readers}{'_marks' if options.marks else ''}"
                is_new = value(admin, DESCRIPTION, name) is None
                if is_new:
                    prepare(admin, name, keys, options)
                print(value(admin, DESCRIPTION, name), flush=True)
                create(admin, COPY, name)
                if is_new and not options.keep:
                    drop(admin, name)
                measure_copy(keys, options, results)
        finally:
            print_tables(options.keys, results)
            drop(admin, COPY)


if __name__ == "__main__":
    main()
