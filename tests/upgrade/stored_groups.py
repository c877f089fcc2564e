"""Stores where groups start, what they have missed and what is their own, under a tenant of its own."""

import time

from comparison import expect
from database import Database

TENANT = "00000000-0000-4000-8000-0000000000f3"
POLL = "SELECT transaction_id FROM queen.pop_matching('shop', 'paid', consumer_group => 'audit')"
DELETED = "SELECT deleted_unread FROM queen.consumer_groups WHERE queue = 'brief'"
ABSENT = "SELECT queen.pop_matching('brief', consumer_group => 'absent')"
SUBSCRIBER = '{"handlers": [{"types": ["a"]}]}'


def fill_services(db):
    db.configure("services", replayTo="group")
    db.rows("""SELECT queen.configure_group('services', 'failed', '{"rateLimit": 77}')""")
    db.rows("""SELECT queen.declare_events('services', 'subscriber', '{"handlers": [{"types": ["a", "b"]}]}')""")
    db.push("services", "one", "original", {"type": "b"})
    db.rows("SELECT queen.nack(lease_id, transaction_id, '{}', 'dlq') FROM queen.pop('services', 'failed')")
    db.rows("SELECT queen.dlq_move_v1(id) FROM queen.dlq('services')")


def fill_ignored(db):
    for kind in "xa":
        db.push("ignoring", "one", kind, {"type": kind})
    db.rows(f"SELECT queen.ack_lease(lease_id) FROM queen.pop_events('ignoring', 'subscriber', '{SUBSCRIBER}')")


def check_ignored(db):
    ignored = """SELECT string_agg(m.transaction_id, ' ') FROM queen.messages('ignoring') m,
        queen.message_endings(m.partition_id, m."offset") e WHERE e.is_ignored IS NOT false"""
    with db.as_tenant(TENANT):
        expect("x", db.one(ignored))


def check_services(db):
    expect(77, db.one("SELECT queen.configure_group('services', 'failed') -> 'rateLimit'"))
    expect(1, len(db.pop("services", "failed", 9)))
    handle = f"SELECT count(queen.ack_lease(lease_id)) FROM queen.pop_events('services', 'subscriber', '{SUBSCRIBER}')"
    expect([1, 0], [db.one(handle), db.one(handle)])


def fill_starts(db, facts):
    producer = Database(db.dsn)
    with db.as_tenant(TENANT), producer.as_tenant(TENANT):
        db.push("late", "Default", "before", 1)
        with producer.connection.transaction():
            producer.rows("""SELECT queen.push_batch('[{"queue": "late", "payload": 2, "transactionId": "open"}]')""")
            db.pop("late", "g", mode="new")

        fill_services(db)
        fill_ignored(db)
        db.rows(POLL)
        db.push("shop.paid", "Default", "first", 1)

        db.rows(ABSENT)
        db.configure("brief", namespace="brief", retentionEnabled=True, retentionSeconds=1)
        db.pop("brief", "g")
        db.push("brief", "Default", "lost", 1)
        time.sleep(1.1)
        for _ in range(300):
            db.rows("SELECT queen.maintain()")
            if db.one(DELETED):
                break
            time.sleep(0.1)
    producer.connection.close()
    facts["starts"] = True
    facts["ignored"] = True


def check_starts(db):
    with db.as_tenant(TENANT):
        expect([{"transaction_id": "open"}], db.pop("late", "g", 9, mode="new"))
        expect("first", db.one(POLL))
        expect(1, db.one(DELETED))
        db.rows(ABSENT)
        expect(1, db.one(f"{DELETED} AND consumer_group = 'absent'"))
        check_services(db)
