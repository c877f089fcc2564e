"""Stores outcomes, results and flows under a tenant of their own, and checks that work goes on with them."""

from comparison import expect

TENANT = "00000000-0000-4000-8000-0000000000f1"


def fill_outcomes(db, facts):
    with db.as_tenant(TENANT):
        for queue in ("members", "last"):
            db.configure(queue, encryptionEnabled=True)
        parent = str(db.one("SELECT queen.open_flow('last', '0')"))
        opening = """SELECT queen.open_flow('last', '1', 'p', '{"a": 1}', 'export', %s::uuid, 'g')"""
        flow, cancelled = (str(db.one(opening, parent)) for _ in range(2))
        db.rows("SELECT queen.configure_flow(%s::uuid, stop_on_failure => false)", flow)
        db.rows("SELECT queen.cancel('last', %s::uuid)", cancelled)
        push = "SELECT message_id FROM queen.push_to_flow(%s::uuid, 'members', '1', transaction_id => %s)"
        ids = {name: str(db.one(push, flow, name)) for name in ("done", "odd", "cancelled", "open", "open")}
        for name, result in [("done", '{"to": "Zoë"}'), ("odd", "no JSON")]:
            lease = db.pop("members", "g")[0]["lease_id"]
            db.rows("SELECT queen.set_progress(%s, %s, '50')", lease, name)
            db.rows("SELECT queen.ack_with_result(%s, %s, %s)", lease, name, result)
        db.rows("SELECT queen.cancel('members', %s::uuid, 'g'), queen.seal_flow(%s::uuid)", ids["cancelled"], flow)
        ids["scheduled"] = str(db.one("SELECT message_id FROM queen.push('members', '1', delay => '1 day')"))
        db.rows("""SELECT queen.cancel_jobs('{"queue": "members", "state": "scheduled"}')""")
        db.run_timers_until("SELECT sum(completed + cancelled) = 4 AND count(ended_at) = 1 FROM queen.flows")

        db.rows("SELECT queen.push('once', '1')")
        db.rows("""SELECT queen.finish_once(pg_current_xact_id()::text, 'c', ARRAY[message_id], 'g', lease_id,
                       acks => json_build_array(json_build_object('partitionId', partition_id,
                           'transactionId', transaction_id, 'status', 'completed', 'jobResult', 7)))
                     FROM queen.pop('once', 'g', subscription_mode => 'all')""")

        db.rows("SELECT queen.schedule('nightly', 's', '0 0 29 2 *', '1')")
        db.rows("SELECT queen.run_schedule('nightly', 's')")
        db.complete(db.pop("nightly", "g"))
        db.rows("SELECT queen.drop_consumer_group('g', 'nightly')")
        # Housekeeping would delete these a week after the release.
        db.rows("UPDATE queen.cancelled_timer SET at = at + '48 years'")
        db.rows("UPDATE queen.flow SET ended_at = ended_at + '48 years'")
        db.rows("SELECT queen.set_actor_name('6f1c0b0e', 'Zoë')")
        facts["outcomes"] = {"ids": ids, "flow": flow}


def check_outcomes(db, facts):
    with db.as_tenant(TENANT):
        expect([{"actor": "6f1c0b0e", "name": "Zoë"}], db.rows("SELECT * FROM queen.actor_names"))
        for name, answer in [
            ("done", {"outcome": "completed", "result": {"to": "Zoë"}, "progress": 50}),
            ("odd", {"outcome": "completed", "result": None}),
            ("cancelled", {"outcome": "cancelled"}),
            ("scheduled", {"outcome": "cancelled"}),
            ("open", {"state": "waiting"}),
        ]:
            expect([answer], db.rows("SELECT * FROM queen.job_result('members', %s::uuid)", facts["ids"][name]))
        expect("completed", db.one("SELECT last_outcome FROM queen.schedules"))
        db.complete(db.pop("members", "g"))
        db.rows("UPDATE queen.flow SET check_at = now()")
        db.run_timers_until("SELECT count(*) = 1 FROM queen.messages('last')")
        headers = {"a": 1, "x-queen-flow-counts": {"total": 5, "completed": 4, "cancelled": 1}}
        expect([{"payload": 1, "headers": headers}], db.pop("last", "g", 5))


KEPT_TENANT = "00000000-0000-4000-8000-0000000000f9"


def fill_kept_flow(db, facts):
    """Stores a stopped flow, of which retention has deleted the members, and the id of a replaced timer."""
    with db.as_tenant(KEPT_TENANT):
        db.configure("steps", encryptionEnabled=True)
        flow = str(db.one("SELECT queen.configure_flow(queen.open_flow('last', '0'), stop_on_failure => true)"))
        for name, result in [("done", '"Zoë"'), ("odd", "no JSON"), ("dead", None)]:
            db.rows("SELECT queen.push_to_flow(%s::uuid, 'steps', '1', transaction_id => %s)", flow, name)
            lease = db.pop("steps", "g")[0]["lease_id"]
            if result:
                # Outside a transaction, a result that is no JSON would make the member a dead letter.
                with db.connection.transaction():
                    db.rows("SELECT queen.ack_with_result(%s, %s, %s)", lease, name, result)
            else:
                db.rows("SELECT queen.nack(%s, %s, 'declined', 'dlq')", lease, name)
        db.rows("SELECT queen.seal_flow(%s::uuid)", flow)
        cancelled = str(db.one("SELECT queen.configure_flow(queen.open_flow('last', '0'), keep_members => true)"))
        db.rows("SELECT queen.push_to_flow(%s::uuid, 'steps', '1')", cancelled)
        db.rows("SELECT queen.push_to_flow(%s::uuid, 'steps', '1', transaction_id => 'done')", cancelled)
        db.rows("SELECT queen.cancel_flow(%s::uuid)", cancelled)
        db.run_timers_until(
            "SELECT bool_or(is_stopped) AND sum(unfinished) = 0 AND count(ended_at) = 1 FROM queen.flows"
        )
        push = "SELECT message_id FROM queen.push('later', '1', delay => '9 years', timer_key => 'k')"
        replaced = [str(db.one(push)) for _ in range(3)][:2]
        # The seek keeps the member's death.
        db.rows("SELECT queen.seek('steps', 'g', to_end => true)")
        db.configure("steps", retentionSeconds=1)
        while db.one("SELECT count(*) FROM queen.messages('steps')"):
            db.rows("SELECT pg_sleep(0.3), queen.maintain()")
        db.configure("steps", retentionSeconds=0)
        db.rows("UPDATE queen.flow SET ended_at = ended_at + '48 years' WHERE flow_id = %s::uuid", cancelled)
        facts["keptFlow"] = {"flow": flow, "replaced": replaced, "withoutGroup": fill_flow_without_group(db)}


def fill_flow_without_group(db) -> str:
    """Returns an open flow that keeps the result of a dropped group."""
    flow = str(db.one("SELECT queen.configure_flow(queen.open_flow('last', '0'), keep_members => true)"))
    db.rows("SELECT queen.push_to_flow(%s::uuid, 'parts', '1', transaction_id => 'part')", flow)
    db.rows("SELECT queen.ack_with_result(%s, 'part', '7')", db.pop("parts", "g")[0]["lease_id"])
    db.rows("SELECT queen.drop_consumer_group('g', 'parts')")
    db.run_timers_until("SELECT sum(unfinished) = 0 FROM queen.flows")
    return flow


def check_kept_flow(db, facts):
    with db.as_tenant(KEPT_TENANT):
        if "withoutGroup" in facts:
            expect(7, db.one("SELECT result FROM queen.flow_members(%s::uuid)", facts["withoutGroup"]))
        for old in facts["replaced"]:
            expect("scheduled", db.one("SELECT queen.job_state('later', %s::uuid)", old))
        db.rows("SELECT queen.dlq_move_v1(id) FROM queen.dlq('steps')")
        db.complete(db.pop("steps", "g"))
        db.run_timers_until("SELECT count(*) = 1 FROM queen.messages('last')")
        members = [{"outcome": "completed", "result": result} for result in ("Zoë", None, None)]
        expect(members, db.rows("SELECT * FROM queen.flow_members(%s::uuid)", facts["flow"]))
