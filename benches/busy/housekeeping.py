"""What background work, a first failure, waiting workers and delayed jobs cost, beside a job table. See README.md."""

import argparse
import re
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from cases import ACK, DELETE, LEASE, OLDEST, POP, Side, queue, samples, table
from cluster import INSTALLED, Cluster, started

JOBS = 30_000
PAYLOAD = "jsonb_build_object('customer', n, 'note', repeat('x', 200))"
CPU_NS = "SELECT split_part(pg_read_file('/proc/self/schedstat'), ' ', 1) FROM pg_sleep(0.001)"
LATENESS = "SELECT max(extract(epoch FROM created_at - (payload #>> '{}')::timestamptz)) FROM queen.messages('timers')"
Figures = dict[str, float]


def timers(count: int, start: str = "clock_timestamp()", apart: str = "100 ms") -> str:
    """Return the statement that schedules messages which contain their own time."""
    times = f"SELECT {start} + n * interval '{apart}' AS at FROM generate_series(1, {count}) n"
    return f"SELECT count(queen.push('timers', to_jsonb(at), deliver_at => at)) FROM ({times}) t"


def session_cpu(cluster: Cluster, side: Side, per: int = 1) -> float:
    """Return the microseconds that a script takes in a new connection."""
    cluster.fresh(samples(), *side.setup)
    lines = cluster.sql("bench", CPU_NS, side.script, CPU_NS).split()
    return (int(lines[-1]) - int(lines[0])) / 1000 / per


def first_failure(cluster: Cluster) -> Figures:
    """Take a job and fail it, in a new connection."""
    fail = f"UPDATE job SET run_at = now() + '1 h', key = 'timeout' WHERE id = ({OLDEST})"
    nack = "SELECT dlq FROM queen.pop('q') p, queen.nack(lease_id, transaction_id, 'timeout', delay => '1 h')"
    theirs, ours = Side(table(100), f"{LEASE}; {fail}"), Side(queue(100), nack)
    return {"table, µs": session_cpu(cluster, theirs), "queen, µs": session_cpu(cluster, ours)}


def delayed_batch(cluster: Cluster) -> Figures:
    """Schedule 10,000 jobs with one statement."""
    numbers = "FROM generate_series(1, 10000) n"
    items = f"jsonb_agg(jsonb_build_object('queue', 'q', 'payload', {PAYLOAD}, 'delaySeconds', 3600))::text"
    theirs = Side(table(), f"INSERT INTO job (run_at, payload) SELECT now() + '1 h', {PAYLOAD} {numbers}")
    ours = Side(queue(), f"SELECT count(*) FROM queen.push_items((SELECT {items} {numbers}))")
    return {"table, µs": session_cpu(cluster, theirs, 10000), "queen, µs": session_cpu(cluster, ours, 10000)}


def delayed_with_key(cluster: Cluster) -> Figures:
    """Schedule single jobs with a key, each in its own transaction."""

    def cost(setup: list[str], statement: str) -> float:
        loop = f"DO $$ BEGIN FOR n IN 1..3000 LOOP {statement}; COMMIT; END LOOP; END $$"
        return session_cpu(cluster, Side(setup, loop), 3000)

    ours = f"PERFORM queen.push('q', {PAYLOAD}, delay => '1 h', transaction_id => n::text)"
    theirs = f"INSERT INTO job (payload, key) VALUES ({PAYLOAD}, n) ON CONFLICT DO NOTHING"
    return {"table, µs": cost(table(keys=True), theirs), "queen, µs": cost(queue(), ours)}


def at_limit(options: str) -> Callable[[Cluster], Figures]:
    """Return the case in which 64 workers wait at a limit that four would reach. The table has just those four."""

    def cost(cluster: Cluster, setup: list[str], clients: int, take: str, finish: str) -> float:
        cluster.fresh(samples(), *setup)
        idle = "CALL queen.wait('q', NULL, 1000);"
        work = ["\\sleep 10 ms", "SELECT nextval('turns');", finish]
        script = cluster.folder / "script"
        script.write_text("\n".join([f"{take} \\gset", "\\if :found", *work, "\\else", idle, "\\endif"]))
        before = cluster.cpu_micros()
        cluster.run(
            "pgbench",
            *cluster.address(),
            "-n",
            "-M",
            "prepared",
            "-c",
            str(clients),
            "-T",
            "10",
            "-f",
            str(script),
            "bench",
        )
        return (cluster.cpu_micros() - before) / int(cluster.sql("bench", "SELECT last_value FROM turns"))

    return lambda cluster: {
        "table, µs": cost(cluster, table(JOBS), 4, LEASE, DELETE),
        "queen, µs": cost(cluster, queue(JOBS, 20, options), 64, POP, ACK),
    }


def fast_replay(cluster: Cluster) -> Figures:
    """Replay 4,000 dead letters at the highest rate, beside timers of another queue and pushes to the same one."""
    bury = "CREATE TABLE dead AS SELECT id, payload FROM job"
    move = "WITH d AS (DELETE FROM dead RETURNING payload) INSERT INTO job (payload) SELECT payload FROM d"
    theirs = session_cpu(cluster, Side([*table(4000), bury, "TRUNCATE job"], move), 4000)
    item = "'partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id, 'status', 'dlq'"
    acks = f"SELECT json_agg(json_build_object({item})) FROM queen.pop('q', batch => 100)"
    cluster.fresh(samples(), *queue(4000, 20), *[f"SELECT count(*) FROM queen.ack_batch(({acks}))"] * 40)
    arguments = "'outage', 'over', ARRAY(SELECT id FROM queen.dead_letter_record), rate => 100000, canary => 0"
    plan = cluster.sql("bench", f"SELECT queen.dlq_plan({arguments}) ->> 'planId'")
    pushes = """DO $$ DECLARE began timestamptz; longest float8 := 0; BEGIN
        WHILE (SELECT state FROM queen.replay_plan) <> 'done' LOOP
            PERFORM pg_sleep(0.05);
            began := clock_timestamp();
            PERFORM queen.push('q', '0');
            COMMIT;
            longest := greatest(longest, extract(epoch FROM clock_timestamp() - began));
        END LOOP;
        PERFORM set_config('bench.longest', longest::text, false);
    END $$"""
    before = cluster.cpu_micros()
    longest = cluster.sql(
        "bench", "RESET synchronous_commit", timers(5), f"SELECT queen.dlq_run('{plan}')", pushes, "SHOW bench.longest"
    ).split()[-1]
    ours = (cluster.cpu_micros() - before) / 4000
    time.sleep(1)
    late = float(cluster.sql("bench", LATENESS))
    return {
        "table, µs": theirs,
        "queen, µs": ours,
        "latest timer, ms": late * 1e3,
        "slowest push, ms": float(longest) * 1e3,
    }


def twelve_databases(cluster: Cluster) -> Figures:
    """Let two timers a second come due in each of twelve databases, for ten seconds."""
    names = [f"busy{n}" for n in range(12)]
    for name in names:
        cluster.fresh("SELECT queen.configure('timers')", name=name)
    start = time.time() + 2
    for n, name in enumerate(names):
        cluster.sql(name, timers(20, f"to_timestamp({start + n / 24})", "500 ms"))
    time.sleep(start + 11 - time.time())
    while any(cluster.sql(name, "SELECT count(*) FROM queen.timers") != "0" for name in names):
        time.sleep(1)
    return {"latest timer, ms": max(float(cluster.sql(name, LATENESS)) for name in names) * 1e3}


CASES: dict[str, Callable[[Cluster], Figures]] = {
    "first-failure": first_failure,
    "fast-replay": fast_replay,
    "wait-at-concurrency": at_limit('{"concurrency": 4}'),
    "wait-at-rate-limit": at_limit('{"rateLimit": 200}'),
    "delayed-batch": delayed_batch,
    "delayed-with-key": delayed_with_key,
    "twelve-databases": twelve_databases,
}


def main() -> None:
    """Print the medians of the chosen cases. Microseconds are PostgreSQL's CPU time for each job."""
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"The cases: {', '.join(CASES)}")
    parser.add_argument("--bindir", type=Path, default=INSTALLED, help="with queen installed")
    parser.add_argument("--cases", default="", help="a regular expression")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with started(options.bindir) as cluster:
        for name in filter(re.compile(options.cases).search, CASES):
            rounds = [CASES[name](cluster) for _ in range(options.rounds)]
            medians = (f"{key}: {statistics.median(one[key] for one in rounds):,.0f}" for key in rounds[0])
            print(f"{name:20} {'; '.join(medians)}", flush=True)


if __name__ == "__main__":
    main()
