"""Stores the choice of the recommended defaults, and queues with each version of them, under a tenant of its own."""

import time

from comparison import expect
from database import Database

TENANT = "00000000-0000-4000-8000-0000000000f4"
FIELDS = ("retryLimit", "maxDeliveries", "completedRetentionSeconds", "replayTo")


def fill_defaults(db, facts):
    db.rows("SELECT queen.use_defaults('0.4')")
    with db.as_tenant(TENANT):
        db.push("shop.recommended", "p", "before the group", 1)
    facts["defaults"] = True
    if db.one("SELECT extversion = '0.8.0' FROM pg_extension WHERE extname = 'queen'"):
        fill_unused_hold(db)
        facts["unused hold"] = True
    # benches/upgrade.py also fills the last release.
    if db.one("SELECT extversion <> '0.4.0' FROM pg_extension WHERE extname = 'queen'"):
        fill_choices(db)
        facts["choices"] = True
    if db.has("fail_jobs"):
        fill_shared_count(db)
        facts["shared count"] = True


def fill_unused_hold(db: Database) -> None:
    """Stores three settled messages that only an unused group holds, which has read another partition by name."""
    with db.as_tenant(TENANT):
        db.push("shop.held", "named", "named", 0)
        db.rows("SELECT queen.push_many('shop.held', '{1, 2, 3}', 'held')")
        expect(1, len(db.drain("shop.held", "unused", "named")))
        expect(4, len(db.drain("shop.held", "busy")))
        db.configure("shop.held", groupIdleSeconds=1, completedRetentionSeconds=1, dedupWindowSeconds=1)


def held_after_idle_time(db: Database) -> int:
    """No dump has the groups' activity, so the first round of housekeeping starts their idle time."""
    db.maintain()
    time.sleep(2.5)
    db.maintain()
    return db.one("SELECT count(*) FROM queen.messages('shop.held', 'held')")


def check_unused_hold(db: Database) -> None:
    with db.as_tenant(TENANT):
        db.rows("""SELECT queen.configure('shop.held', '{"owner": "ops"}')""")
        expect(3, held_after_idle_time(db))


def fill_shared_count(db: Database) -> None:
    """Stores a batch whose second message has inherited the failure of its first."""
    db.rows("SELECT queen.use_defaults('0.6')")
    with db.as_tenant(TENANT):
        db.configure("shop.counted", retryBackoff="none")
        for name in ("a", "b", "c"):
            db.push("shop.counted", "p", name, 1)
        pop = "SELECT * FROM queen.pop('shop.counted', batch => 3)"
        db.rows("SELECT queen.nack(%s, 'a', 'timeout')", db.rows(pop)[0]["lease_id"])
        again = db.rows(pop)[0]
        db.rows("SELECT queen.ack(%s, 'a', lease_id => %s)", again["partition_id"], again["lease_id"])
        db.rows("SELECT queen.nack(%s, 'b', 'timeout')", again["lease_id"])


def check_shared_count(db: Database) -> None:
    expect("0.6", db.one("SELECT queen.defaults('shop.counted') ->> 'version'"))
    expect(2, db.one("SELECT retries FROM queen.group_partitions WHERE queue = 'shop.counted'"))
    expect("b", db.one("SELECT transaction_id FROM queen.pop('shop.counted', batch => 1)"))


def fill_choices(db: Database) -> None:
    """Stores a worker's values that an administrator has overruled."""
    db.rows("SELECT queen.use_defaults('0.5')")
    with db.as_tenant(TENANT):
        db.configure("shop.chosen", maxDeliveries=50, completedRetentionSeconds=9000)
        settings = '{"ordered": true, "attempts": 30, "setKeepSeconds": 60}'
        db.rows("SELECT queen.declare_jobs('shop.chosen', 'mail', %s::jsonb)", settings)


def check_choices(db: Database) -> None:
    expect("0.5", db.one("SELECT queen.defaults('shop.chosen') ->> 'version'"))
    options = db.one("""SELECT queen.configure('shop.chosen', '{"maxDeliveries": null, "parallel": "all"}')""")
    expect(37, options["maxDeliveries"])
    expect("default", db.one("SELECT queen.configure_group('shop.chosen', 'mail') ->> 'parallel'"))
    db.rows("""SELECT queen.declare_jobs('shop.chosen', 'mail', '{"setKeepSeconds": 60}')""")
    expect(9000, db.one("SELECT queen.configure('shop.chosen')")["completedRetentionSeconds"])


def check_defaults(db, facts):
    chosen = "0.6" if "shared count" in facts else "0.5" if "choices" in facts else "0.4"
    expect(chosen, db.one("SELECT queen.defaults() ->> 'version'"))
    with db.as_tenant(TENANT):
        if "shared count" in facts:
            check_shared_count(db)
        if "choices" in facts:
            check_choices(db)
        expect("0.4", db.one("SELECT queen.defaults('shop.recommended') ->> 'version'"))
        expect("before the group", db.one("SELECT transaction_id FROM queen.pop('shop.recommended', 'late')"))
        for queue in ("shop.recommended", "shop.new"):
            options = db.one("""SELECT queen.configure(%s, '{"retryLimit": null}')""", queue)
            expect([12, 20, 604800, "group"], [options[field] for field in FIELDS])
    expect(None, db.one("SELECT queen.defaults('up.orders')"))
    # The other checks expect the original defaults.
    db.rows("SELECT queen.use_defaults(NULL)")
