"""Checks the database of 0.8.0 that has never called `use_defaults`: nothing in it may be deleted or buried."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from comparison import expect
from database import WEEK, Database
from psycopg.types.json import Jsonb
from questions import answer, each_question

Facts = dict[str, Any]
WORKER = {"attempts": 13, "keepSeconds": WEEK}


def payloads(db: Database, queue: str, group: str = "g") -> list[Any]:
    return [message["payload"] for message in db.drain(queue, group)]


def check_whole(db: Database, facts: Facts) -> None:
    """Runs housekeeping, and then looks for each recorded message and for new dead letters."""
    db.maintain()
    db.rows("CALL queen.run_timers()")
    stored = "SELECT m.message_id::text FROM queen.partitions p, queen.read(p.partition_id, 0, 1000) m"
    ids = {row["message_id"] for row in db.rows(stored)}
    lost = [message["queue"] for message in facts["answers"]["messages"] if message["message_id"] not in ids]
    assert not lost, f"{len(lost)} messages are deleted, in {sorted(set(lost))}"
    letters = "SELECT id::text, status FROM queen.dlq_list_v2(status => 'all', max_rows => 1000) d ORDER BY d.id"
    expect([{"id": letter["id"], "status": "pending"} for letter in facts["answers"]["dead letters"]], db.rows(letters))


def setting_one_option_changes_no_other(db: Database, facts: Facts) -> None:
    for row in facts["answers"]["queues"]:
        options = db.one("""SELECT queen.configure(%s, '{"owner": "ops"}')""", row["queue"])
        expect({row["queue"]: {**row["options"], "owner": "ops"}}, {row["queue"]: options})


def messages_arrive_after_a_deadline_that_the_queue_ignores(db: Database, _: Facts) -> None:
    expect([0, 1], payloads(db, "late"))


def a_message_arrives_after_25_expired_leases(db: Database, _: Facts) -> None:
    expect([{"delivery_attempt": 26}], db.drain("slow", "g"))


def a_queue_with_max_deliveries_before_its_first_worker_stays_ordered(db: Database, _: Facts) -> None:
    expect("ordered", db.one("SELECT queen.declare_jobs('limited', 'g', %s) ->> 'mode'", Jsonb(WORKER)))
    first = db.rows("SELECT * FROM queen.pop_jobs('limited', 'g', 9)")
    expect([{"payload_text": "3"}], first)
    db.complete(first)
    expect([4], payloads(db, "limited"))


def finish_jobs(db: Database, facts: Facts, queue: str) -> list[int]:
    """Completes the running job, and returns the payloads of the others."""
    expect(1, db.one("SELECT queen.ack_lease(%s::uuid)", facts["plain"]["leases"][queue]))
    db.rows("SELECT queen.run_jobs_now(%s)", Jsonb({"queue": queue, "state": "retrying"}))
    return sorted(payloads(db, queue))


def an_unordered_worker_runs_the_jobs_of_one_key_concurrently(db: Database, facts: Facts) -> None:
    db.rows("SELECT queen.declare_jobs('mails', 'g', %s)", Jsonb({**WORKER, "ordered": False}))
    jobs = [db.rows("SELECT * FROM queen.pop_jobs('mails', 'g')") for _ in range(2)]
    expect([[{"payload_text": "4"}], [{"payload_text": "5"}]], jobs)
    for job in jobs:
        db.complete(job)
    expect([1], finish_jobs(db, facts, "mails"))


def a_worker_that_says_nothing_about_order_runs_each_job_once(db: Database, facts: Facts) -> None:
    db.rows("SELECT queen.declare_jobs('texts', 'g', %s)", Jsonb(WORKER))
    expect([1, 4, 5], finish_jobs(db, facts, "texts"))


def an_ordered_group_continues_behind_its_dead_letters(db: Database, _: Facts) -> None:
    got = sorted([message["partition"], message["offset"]] for message in db.drain("bookings", "ledger"))
    expect([["ada", 2], ["ada", 3], ["bob", 1]], got)


def unread_copies_arrive(db: Database, _: Facts) -> None:
    expect([1, 1, 1], [len(db.drain(f"{queue}.dead", "alerts")) for queue in ("bookings", "mails", "texts")])


def flows_with_a_dead_member_run_their_last_job(db: Database, facts: Facts) -> None:
    db.drain("copies", "g")
    db.rows("SELECT queen.seal_flow(%s::uuid)", facts["plain"]["flows"]["unsealed"])
    for name, completed in [("sealed", 2), ("unsealed", 1)]:
        db.run_timers_until("SELECT count(*) FROM queen.messages('summaries', %s)", name)
        headers = {"x-queen-flow-counts": {"completed": completed, "dead": 1}}
        expect([{"payload": name, "headers": headers}], db.drain("summaries", "g", name))


def resetting_options_starts_no_retention(db: Database, _: Facts) -> None:
    periods = Jsonb(dict.fromkeys(["retentionEnabled", "retentionSeconds", "completedRetentionSeconds"]))
    for queue in ("audit", "bookings.dead"):
        db.rows("SELECT queen.configure(%s, %s)", queue, periods)
        db.maintain()
        db.rows("""SELECT queen.configure(%s, '{"leaseTime": 30}', 'replace')""", queue)
    db.rows("""SELECT queen.configure_json('over http', '{"leaseTime": 30}', 'replace')""")


def a_later_call_of_use_defaults_changes_no_reset(db: Database, facts: Facts) -> None:
    db.rows("SELECT queen.use_defaults()")
    resetting_options_starts_no_retention(db, facts)


def a_new_group_reads_the_whole_history(db: Database, _: Facts) -> None:
    expect([[0, 1, 2, 3, 4]] * 2, [payloads(db, queue, "new") for queue in ("audit", "over http")])


def verify_finds_nothing(db: Database, _: Facts) -> None:
    expect([], db.rows("SELECT * FROM queen.verify()"))


CHECKS = [
    setting_one_option_changes_no_other,
    messages_arrive_after_a_deadline_that_the_queue_ignores,
    a_message_arrives_after_25_expired_leases,
    a_queue_with_max_deliveries_before_its_first_worker_stays_ordered,
    an_unordered_worker_runs_the_jobs_of_one_key_concurrently,
    a_worker_that_says_nothing_about_order_runs_each_job_once,
    an_ordered_group_continues_behind_its_dead_letters,
    unread_copies_arrive,
    flows_with_a_dead_member_run_their_last_job,
    resetting_options_starts_no_retention,
    a_later_call_of_use_defaults_changes_no_reset,
    a_new_group_reads_the_whole_history,
    verify_finds_nothing,
]


def plain_steps(db: Database, facts: Facts) -> Iterator[tuple[str, Callable[[], None]]]:
    def compare(name: str, sql: str) -> None:
        expect(facts["answers"][name], answer(db, None, sql))

    def run(check: Callable[[Database, Facts], None]) -> None:
        check(db, facts)
        check_whole(db, facts)

    yield "housekeeping deletes and buries nothing", partial(check_whole, db, facts)
    for name, _, sql in each_question(facts):
        yield name, partial(compare, name, sql)
    for check in CHECKS:
        yield check.__name__.replace("_", " "), partial(run, check)
