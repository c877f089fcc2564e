"""A database of 0.8.0 that has never called `use_defaults`. Nothing in it has a retention, and nobody has asked for a burial."""

import time
from typing import Any

from comparison import expect
from database import WEEK, Database
from psycopg.types.json import Jsonb

# What a worker declares in such a database.
WORKER = {"attempts": 5, "ordered": False}
PAST_DEADLINE = {"x-deadline": "2020-01-01T00:00:00Z"}


def fill_plain(db: Database, facts: dict[str, Any]) -> None:
    facts["plain"] = {"leases": fill_job_queues(db), "flows": fill_flows(db)}
    fill_history(db)
    fill_limited_queue(db)
    fill_bookings(db)
    expect(None, db.one("SELECT queen.defaults()"))


def fill_history(db: Database) -> None:
    """Stores handled messages, messages after their deadline, and one whose lease has expired 25 times."""
    db.rows("SELECT queen.configure_json('over http', '{}')")
    for queue in ("audit", "over http"):
        db.rows("SELECT queen.push_many(%s, '{0, 1, 2, 3, 4}', 'p')", queue)
        expect(5, db.complete(db.pop(queue, "g", 9)))
    for n in range(2):
        db.push("late", "p", f"late-{n}", n, PAST_DEADLINE)
    db.push("slow", "p", "slow", 0)
    for _ in range(25):
        assert db.rows("SELECT 1 FROM queen.pop('slow', 'g', lease_seconds => 1, subscription_mode => 'all')")
        time.sleep(1.1)


def fill_limited_queue(db: Database) -> None:
    """Stores a queue whose `maxDeliveries` has kept its first worker from setting it up."""
    db.rows("""SELECT queen.configure('limited', '{"maxDeliveries": 9}')""")
    settings = Jsonb({**WORKER, "keepSeconds": WEEK})
    expect("ordered", db.one("SELECT queen.declare_jobs('limited', 'g', %s) ->> 'mode'", settings))
    db.rows("SELECT queen.push_many('limited', '{0, 1, 2}', 'k')")
    expect(3, db.complete(db.pop("limited", "g", 9)))
    db.push("limited", "k", "late", 3, PAST_DEADLINE)
    db.push("limited", "k", "next", 4)


def fill_job_queues(db: Database) -> dict[str, str]:
    """Stores a key with a running, a retrying, a dead and a completed job, and two that wait. Returns the leases."""
    leases = {}
    for queue in ("mails", "texts"):
        expect("parallel", db.one("SELECT queen.declare_jobs(%s, 'g', %s) ->> 'mode'", queue, Jsonb(WORKER)))
        for n in range(6):
            db.push(queue, "ada", f"job-{n}", n)
        pop = "SELECT * FROM queen.pop_jobs(%s, 'g', 1, %s::int)"
        running, retrying, dead, completed = (db.rows(pop, queue, WEEK)[0] for _ in range(4))
        leases[queue] = str(running["lease_id"])
        db.rows("SELECT queen.nack(%s, 'job-1', 'busy', delay => '6 days')", retrying["lease_id"])
        db.nack(dead, "no such mailbox", "dlq")
        db.rows("SELECT queen.ack_with_result(%s, 'job-3', '7')", completed["lease_id"])
    return leases


def fill_bookings(db: Database) -> None:
    """Stores an ordered group behind two open dead letters. One of their copies is read, and one is not."""
    db.rows("""SELECT queen.configure('bookings', '{"deadLetterTo": ".dead"}')""")
    for n in range(4):
        db.push("bookings", "ada", f"ada-{n}", {"n": n})
    db.bury("bookings", "ledger", "ada", "wrong amount")
    db.complete(db.pop("bookings", "ledger"))
    for n in range(2):
        db.push("bookings", "bob", f"bob-{n}", {"n": n})
    db.bury("bookings", "ledger", "bob", "wrong account")
    db.complete(db.pop("bookings.dead", "alerts"))


def fill_flows(db: Database) -> dict[str, str]:
    """Stores two flows with a dead member, and returns their ids."""
    flows = {}
    for name in ("sealed", "unsealed"):
        flow = db.one("SELECT queen.open_flow('summaries', %s, %s, name => %s)::text", Jsonb(name), name, name)
        db.rows("SELECT queen.push_to_flow(%s::uuid, 'copies', '0')", flow)
        db.bury("copies", "g", None, "the disk is full")
        db.rows("SELECT queen.push_to_flow(%s::uuid, 'copies', '1')", flow)
        db.complete(db.pop("copies", "g"))
        flows[name] = flow
    db.rows("SELECT queen.push_to_flow(%s::uuid, 'copies', '2')", flows["sealed"])
    db.rows("SELECT queen.seal_flow(%s::uuid)", flows["sealed"])
    db.run_timers_until("SELECT sum(total - unfinished) = 4 FROM queen.flows")
    return flows
