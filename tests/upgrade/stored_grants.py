"""Stores the grants of a service, under a tenant of its own."""

from typing import Any

from comparison import expect
from database import Database

TENANT = "00000000-0000-4000-8000-0000000001a9"
POLL = "SELECT transaction_id FROM queen.pop_matching('team', NULL, 'billing', 9, 9, subscription_mode => 'new')"


def poll_as_service(db: Database) -> list[str]:
    with db.connection.transaction():
        db.rows("SET LOCAL ROLE queen_service")
        return [row["transaction_id"] for row in db.rows(POLL)]


def fill_grants(db: Database, facts: dict[str, Any]) -> None:
    with db.as_tenant(TENANT):
        db.rows("SELECT queen.grant('push, consume', 'team.own*', 'queen_service', 'billing')")
        db.rows("SELECT queen.grant('declare', 'team.own', 'upg_app')")
        db.rows("SELECT queen.grant('manage', 'team.own', 'queen_service', 'billing')")
        poll_as_service(db)
        for name in ("own", "other"):
            db.configure(f"team.{name}", namespace="team")
            db.push(f"team.{name}", "Default", name, 1)
    facts["grants"] = True


def check_grants(db: Database) -> None:
    with db.as_tenant(TENANT):
        expect(["own"], poll_as_service(db))
        expect("declare", db.one("SELECT privilege FROM queen.grants WHERE role = 'upg_app'"))
