"""Stores what a shard has: its number, placements, messages, a dead letter, a timer and an open lease."""

from typing import Any

from database import Database


def fill_shard(db: Database, facts: dict[str, Any]) -> None:
    db.rows("CREATE EXTENSION queen_shards")
    db.rows("SELECT queen_shards.set_shard(1, shards => 2)")
    db.rows("SELECT queen.use_defaults('0.7')")
    db.rows("""
        SELECT queen_shards.add_placement(ARRAY[t, t], '{invoices, invoices.dead}', '{1, 1}')
          FROM queen.current_tenant() t""")
    # The name of this queue leads to shard 1 without a placement.
    [hashed] = [
        name
        for name in ("orders", "refunds")
        if db.one("SELECT queen_shards.of_queue(queen.current_tenant(), %s)", name) == 1
    ]
    db.configure("invoices", completedRetentionSeconds=0, deadLetterTo=".dead")
    db.configure("invoices.dead", completedRetentionSeconds=0, retentionSeconds=0)
    for n in range(5):
        db.push("invoices", "ada", f"invoice-{n}", {"n": n})
    db.push(hashed, "bob", "unread", {"n": 0})
    db.complete(db.pop("invoices", "billing"))
    db.bury("invoices", "billing", "ada", "wrong amount")
    facts["shard"] = {"lease": str(db.pop("invoices", "billing")[0]["lease_id"])}
    db.rows("SELECT queen.push('invoices', '{\"n\": 5}', 'ada', delay => '80 days', timer_key => 'remind')")
