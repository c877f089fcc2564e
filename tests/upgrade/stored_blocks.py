"""Stores a key in each state of a block, under a tenant of its own."""

from typing import Any

from comparison import expect
from database import Database

TENANT = "00000000-0000-4000-8000-0000000000b7"
KEYS = ["blocked", "decided", "replaying", "discarded"]
REPAIR = "SELECT queen.dlq_repair(id, '10', 'typo') FROM queen.dlq('accounts') WHERE partition = %s"


def consume(db: Database, group: str, key: str) -> list[int]:
    pop = "SELECT payload FROM queen.pop('accounts', %s, 1, %s, auto_ack => true)"
    return [row["payload"] for _ in range(3) for row in db.rows(pop, group, key)]


def fill_blocks(db: Database, facts: dict[str, Any]) -> None:
    with db.as_tenant(TENANT):
        db.configure("accounts", replayTo="group")
        db.rows("""SELECT queen.configure_group('accounts', 'ledger', '{"blockOnDeadLetter": true}')""")
        pop = "FROM queen.pop('accounts', 'ledger', 1, %s)"
        for key in KEYS:
            db.push("accounts", key, "first", 1)
            db.push("accounts", key, "second", 2)
            db.rows(f"SELECT queen.nack(lease_id, transaction_id, 'wrong', 'dlq') {pop}", key)
        db.rows(REPAIR, "decided")
        db.rows(REPAIR, "replaying")
        db.rows(f"SELECT queen.release(lease_id) {pop}", "replaying")
        db.rows("SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq() WHERE partition = 'discarded'")
    facts["blocks"] = True


def check_blocks(db: Database) -> None:
    with db.as_tenant(TENANT):
        expect([[], [10, 2], [10, 2], [2]], [consume(db, "ledger", key) for key in KEYS])
        expect(1, db.one("SELECT count(*) FROM queen.ready WHERE due_at = '9999-12-31 00:00+00'"))
        db.rows(REPAIR, "blocked")
        expect([10, 2], consume(db, "ledger", "blocked"))
        settings = '{"handlers": [{"types": ["*"]}], "rebuildOf": "ledger"}'
        db.rows("SELECT queen.declare_events('accounts', 'rebuilt', %s)", settings)
        expect([[10, 2], [10, 2], [10, 2], [2]], [consume(db, "rebuilt", key) for key in KEYS])
