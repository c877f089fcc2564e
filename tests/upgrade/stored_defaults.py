"""Stores the choice of the recommended defaults, and a queue that has them, under a tenant of its own."""

from comparison import expect

TENANT = "00000000-0000-4000-8000-0000000000f4"
FIELDS = ("retryLimit", "maxDeliveries", "completedRetentionSeconds", "replayTo")


def fill_defaults(db, facts):
    db.rows("SELECT queen.use_defaults('0.4')")
    with db.as_tenant(TENANT):
        db.push("shop.recommended", "p", "before the group", 1)
    facts["defaults"] = True


def check_defaults(db):
    expect("0.4", db.one("SELECT queen.defaults() ->> 'version'"))
    with db.as_tenant(TENANT):
        expect("before the group", db.one("SELECT transaction_id FROM queen.pop('shop.recommended', 'late')"))
        for queue in ("shop.recommended", "shop.new"):
            options = db.one("""SELECT queen.configure(%s, '{"retryLimit": null}')""", queue)
            expect([12, 20, 604800, "group"], [options[field] for field in FIELDS])
    expect(None, db.one("SELECT queen.defaults('up.orders')"))
    # The other checks expect the original defaults.
    db.rows("SELECT queen.use_defaults(NULL)")
