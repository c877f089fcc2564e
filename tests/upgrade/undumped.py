"""Stores the rows that no dump carries, but an update must keep. The expect file has them, and `load` puts them back."""

import json

from comparison import expect
from database import Database
from psycopg.types.json import Jsonb

TENANT = "00000000-0000-4000-8000-0000000000f2"
# Installation, restore, background work and a step of the clock fill these, and no user's call does.
LEFT_OUT = ["flow_wait", "group_pace", "reserve", "restored_table", "service_role", "stored_time"]
LEFT_OUT += ["changed_partition", "partition_summary", "queue_summary", "retry_streak"]
# These last for an hour, and a client that has lost one only asks again.
LEFT_OUT += ["kept_answer", "stored_preview"]


def http_request(acknowledgment):
    return json.dumps([{"consumerGroup": "g", "acknowledgments": [acknowledgment]}])


def keep(db, worker, *, is_start):
    """Declares a schedule and a rate as a worker of the program's version `worker` does. Returns both answers."""
    n = {"old": 1, "new": 2}[worker]
    schedule = "SELECT status FROM queen.keep_schedule(%s, %s, 'claimed', 's', %s, '1')"
    rate = "SELECT status FROM queen.keep_rate(%s, %s, 'claimed', %s::int, 1)"
    return [db.one(schedule, worker, is_start, f"0 {n} 29 2 *"), db.one(rate, worker, is_start, n)]


def fill_undumped(db, facts):
    with db.as_tenant(TENANT):
        db.configure("limited", rateLimit=1, ratePeriodSeconds=3600)
        resting = str(db.push("limited", "Default", "resting", 1)["message_id"])
        db.push("limited", "Default", "over the limit", 2)
        db.push("unknown", "Default", "fax", 1)
        lease = db.pop("unknown", "g")[0]["lease_id"]
        db.rows("SELECT queen.refuse_job(%s, 'fax', 'old', 'fax', '1 day')", lease)
        db.rows("SELECT queen.nack(%s, 'fax', 'no handler', status => 'release', delay => '6 days')", lease)
        db.rows("SELECT queen.nack(%s, 'resting', 'later', delay => '6 days')", db.pop("limited", "g")[0]["lease_id"])

        db.configure("limited.keys", partitionRateLimit=1, partitionRatePeriodSeconds=3600)
        for name in ("used", "over the limit"):
            db.push("limited.keys", "acme", name, 1)
        db.rows("SELECT queen.ack_lease(%s)", db.pop("limited.keys", "g")[0]["lease_id"])

        for _ in range(2):
            db.rows("SELECT queen.push('unique', '1', transaction_id => 'k', unique_until => 'started')")

        db.push("late", "Default", "offer", 1, {"x-deadline": "2200-01-01T00:00:00Z"})
        db.bury("late", "g", "Default", "declined")
        db.rows("SELECT queen.dlq_move_v1(id) FROM queen.dlq('late')")

        for name in ("first", "second"):
            db.push("passed", "p", name, 1)
        leased = db.pop("passed", "g", 2)[0]
        passed = {"partitionId": str(leased["partition_id"]), "leaseId": str(leased["lease_id"])}
        db.rows("SELECT queen.ack_many_json(%s)", http_request({**passed, "transactionId": "second"}))

        db.configure("watched", groupIdleSeconds=2_000_000_000)
        db.pop("watched", "g")

        db.configure("guarded", requireDiscardApproval=True)
        for n in range(2):
            db.push("guarded", "p", f"probe-{n}", n)
            db.bury("guarded", "g", "p", "probe")
        db.act_as("ada")
        asking = "SELECT queen.dlq_request_discard(NULL, 'test', 'our probes', %s) ->> 'requestId'"
        request = db.one(asking, Jsonb({"queue": "guarded"}))
        db.rows("RESET queen.actor")

        for worker in ("old", "new"):
            report = Jsonb({"jobTypes": [f"job of {worker}"]})
            db.rows("SELECT queen.report_worker(%s, 'g', '{claimed}', %s)", worker, report)
            keep(db, worker, is_start=True)
    facts["undumped"] = {"resting": resting, "request": request, "passed": passed}


def record_undumped(db, facts):
    """Writes the rows of each table that is not dumped into the facts, with deadlines that do not pass."""
    for table, column in [
        ("discard_request", "expires_at"),
        ("passed_message", "expires_at"),
        ("subscriber_claim", "seen_at"),
        ("worker_claim", "seen_at"),
        ("worker_report", "seen_at"),
    ]:
        db.rows(f"UPDATE queen.{table} SET {column} = {column} + '18000 days'")
    tables = """SELECT array_agg(c.relname::text) FROM pg_class c, pg_extension e
                 WHERE e.extname = 'queen' AND c.relnamespace = 'queen'::regnamespace AND c.relkind = 'r'
                   AND c.oid <> ALL (e.extconfig) AND c.relname <> ALL (%s)"""
    rows = {table: db.one(f"SELECT json_agg(t)::text FROM queen.{table} t") for table in db.one(tables, LEFT_OUT)}
    empty = [table for table in rows if rows[table] is None]
    assert not empty, (
        f"the data set has nothing in {empty}: extend fill_undumped or LEFT_OUT in tests/upgrade/undumped.py"
    )
    facts["undumped"]["rows"] = rows


def load(options):
    """The extension must still have the version of the dump."""
    with open(options.expect) as file:
        tables = json.load(file).get("undumped", {}).get("rows", {})
    db = Database(options.dsn)
    for table, rows in tables.items():
        db.rows(f"DELETE FROM queen.{table}")
        db.rows(f"INSERT INTO queen.{table} SELECT * FROM json_populate_recordset(NULL::queen.{table}, %s)", rows)
    for table in {"rate_window", "key_rate_window"} & tables.keys():
        # A pop disregards deliveries that are dated in the future, so these cannot be moved ahead.
        db.rows(f"UPDATE queen.{table} SET at = now()")
    print(f"{len(tables)} tables loaded")
    return 0


def check_undumped(db, facts):
    with db.as_tenant(TENANT):
        expect("later", db.one("SELECT error FROM queen.job_result('limited', %s::uuid, 'g')", facts["resting"]))
        expect([], db.pop("limited", "g"))

        if "passed" in facts:
            late_failure = http_request({**facts["passed"], "transactionId": "first", "status": "failed"})
            expect(True, db.one("SELECT queen.ack_many_json(%s)::json #> '{0,0,dlq}'", late_failure))

        has_handler = "SELECT queen.has_handler('claimed', 'g', %s, 'old')"
        expect([True, False], [db.one(has_handler, job) for job in ("job of new", "other")])
        expect(["superseded"] * 2, keep(db, "old", is_start=False))
        db.rows("""SELECT queen.report_worker('new', 'g', '{claimed}', '{"stopped": true}')""")
        expect(["changed"] * 2, keep(db, "old", is_start=False))

        request = {"records": 2, "requested_by": "ada", "note": "our probes"}
        expect([request], db.rows("SELECT * FROM queen.discard_requests"))
        db.act_as("bob")
        expect(2, db.one("SELECT queen.dlq_approve_discard(%s::uuid)", facts["request"]))
        db.rows("RESET queen.actor")
