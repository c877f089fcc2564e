"""Takes the ledger through a bad day, rebuilds it, and compares each account with the right balance."""

import argparse
import json
import os
import random
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import psycopg
from queen_jobs import publish
from services import Services

QUEUE = "ledger_example"
ACCOUNTS = range(1, 51)
IN_OUTAGE, WITH_REBATE = ACCOUNTS[:20], ACCOUNTS[25:35]
CANCELLED_DELIVERY, PRICE_AS_TEXT = 20, 42
SHIPPING_FEE = 490

# The defaults would wait a minute after the kill, 15 minutes for unknown events, and an hour for the retries.
WORKER = [sys.executable, "-m", "queen_jobs", "--lease=3", "--unknown-jobs-wait=0"]
SKIP_RETRY_PAUSES = """SELECT queen.run_jobs_now('{"queue": "ledger_example", "state": "retrying"}')"""

Event = dict[str, Any]


def right_account(events: Iterable[Event]) -> tuple[int, int]:
    """Compute price and balance, without the queue and the ledger's code."""
    price = balance = 0
    for event in events:
        match event["type"]:
            case "PriceChanged":
                price = event["cents"]
            case "Delivered":
                balance += event["boxes"] * price + SHIPPING_FEE
            case "RebateGranted":
                balance -= balance * event["percent"] // 100
    return price, balance


class Incident(Services):
    """Acts as the producer and as the operator."""

    def __init__(self, *, blocks: bool) -> None:
        super().__init__("ledger_example")
        self.url = self.create_login("ledger_example")
        self.blocks = blocks
        self.random = random.Random(1)
        self.history: dict[int, list[Event]] = defaultdict(list)
        """What has really happened to each account."""

    def tell(self) -> None:
        """Run from the first event to the last check."""
        self.db.execute(Path("ledger.sql").read_bytes())
        self.deploy("ledger")
        self.trade(ACCOUNTS)
        self.report(f"{len(ACCOUNTS)} accounts are open")
        self.suffer_outage()
        self.replay_too_early()
        self.discard_delivery()
        self.replay_through_kill()
        self.repair_price()
        self.roll_back()
        self.deploy("ledger_v2", "ledger-2", REBUILD_OF="ledger")
        self.report("the rebuild has caught up", "ledger-2")
        self.compare()

    def suffer_outage(self) -> None:
        """Take a table away until the deliveries have no retries left. Prices do not need it."""
        self.db.execute("ALTER TABLE shipping RENAME TO shipping_away")
        for account in IN_OUTAGE:
            self.send(account, "Delivered", boxes=10)
        for account in ACCOUNTS:
            self.change_price(account)
        self.report("an outage outlasts the retries")

    def replay_too_early(self) -> None:
        """Start a plan although the outage lasts. It stops after its canary."""
        plan = self.replay("shipping was away", "it should be back", canary=2)
        self.wait_for_group("ledger")
        failed = self.value("SELECT queen.dlq_plan_status(%s) -> 'canary' -> 'failedAgain'", plan)
        self.db.execute("SELECT queen.dlq_cancel_plan(%s, 'it is still away')", [plan])
        self.report(f"a canary of {failed} fails again")

    def discard_delivery(self) -> None:
        """Discard an event that would succeed after the outage, and so in a plain rebuild."""
        dead_letter = self.dead_letter_of(CANCELLED_DELIVERY)
        self.db.execute("SELECT queen.dlq_discard(%s, 'obsolete', 'the customer has sent it back')", [[dead_letter]])
        self.history[CANCELLED_DELIVERY].remove({"type": "Delivered", "account": CANCELLED_DELIVERY, "boxes": 10})
        self.report("one delivery is discarded")

    def replay_through_kill(self) -> None:
        """End the outage, and kill the ledger while a lock keeps it in the middle of the replayed events."""
        self.db.execute("ALTER TABLE shipping_away RENAME TO shipping")
        with psycopg.connect(os.environ["DATABASE_URL"]) as locking:
            locking.execute("LOCK shipping")
            self.replay("shipping was away", "it is back")
            self.wait_until("SELECT count(*) FROM pg_locks WHERE relation = 'shipping'::regclass AND NOT granted")
            self.kill("ledger")
        self.trade(ACCOUNTS)
        self.deploy("ledger")
        self.report("a replay, with a kill -9")

    def repair_price(self) -> None:
        """Publish a price in a wrong form, and correct it when newer events are there."""
        right = {"type": "PriceChanged", "account": PRICE_AS_TEXT, "cents": 2000}
        publish(self.db, QUEUE, right | {"cents": "20,00 EUR"}, key=PRICE_AS_TEXT)
        self.history[PRICE_AS_TEXT].append(right)
        self.send(PRICE_AS_TEXT, "Delivered", boxes=1)
        self.trade([PRICE_AS_TEXT])
        self.report("a price arrives as text")
        dead_letter = self.dead_letter_of(PRICE_AS_TEXT)
        self.db.execute("SELECT queen.dlq_repair(%s, %s, 'the price was text')", [dead_letter, json.dumps(right)])
        self.report("the price is repaired")

    def roll_back(self) -> None:
        """Deploy a release with a new type of event, and roll it back while producers still publish that type."""
        self.deploy("ledger_v2")
        self.deploy("ledger")
        for account in WITH_REBATE:
            self.send(account, "RebateGranted", percent=10)
        self.trade(WITH_REBATE)
        self.report("a rollback loses a handler")
        self.deploy("ledger_v2")
        self.replay("the release was rolled back", "it is deployed again")
        self.report("a deployment, and a replay")

    def compare(self) -> None:
        """End the program with an error unless the ledger, its rebuild and the right result agree."""
        rows = self.db.execute("SELECT book, id, price, balance FROM account")
        stored = {(book, account): (price, balance) for book, account, price, balance in rows}
        right = {account: right_account(self.history[account]) for account in ACCOUNTS}
        ledger, rebuild = (
            {account for account in ACCOUNTS if stored.get((book, account)) == right[account]}
            for book in ("ledger", "ledger-2")
        )
        both = len(ledger & rebuild)
        print(f"right of {len(ACCOUNTS)} accounts: {len(ledger)} in the ledger, {len(rebuild)} rebuilt, {both} in both")
        if both < len(ACCOUNTS):
            sys.exit("some accounts are wrong")

    def deploy(self, module: str, group: str = "ledger", **environment: str) -> None:
        """Replace the process of a group, and wait until the new one has subscribed."""
        if old := self.processes.get(group):
            old.terminate()
            old.wait()
        elif not self.blocks:
            self.spawn(group, [*WORKER, module, "--declare"], DATABASE_URL=self.url, BOOK=group, **environment)
            self.processes[group].wait()
            self.db.execute("""SELECT queen.configure_group(%s, %s, '{"blockOnDeadLetter": false}')""", [QUEUE, group])
        self.spawn(group, [*WORKER, module], DATABASE_URL=self.url, BOOK=group, **environment)
        self.wait_until("SELECT count(*) FROM queen.workers WHERE name LIKE %s", f"% {self.processes[group].pid}")

    def trade(self, accounts: Iterable[int]) -> None:
        """Publish a price and a delivery for each account."""
        for account in accounts:
            self.change_price(account)
            self.send(account, "Delivered", boxes=self.random.randint(1, 9))

    def change_price(self, account: int) -> None:
        """Publish a price."""
        self.send(account, "PriceChanged", cents=self.random.randint(1000, 9000))

    def send(self, account: int, kind: str, **fields: int) -> None:
        """Publish an event with the account as its key."""
        event = {"type": kind, "account": account, **fields}
        publish(self.db, QUEUE, event, key=account)
        self.history[account].append(event)

    def replay(self, reason: str, remediation: str, canary: int = 0) -> str:
        """Replay the ledger's dead letters, or only a canary. Return the id of the plan."""
        selection = json.dumps({"queue": QUEUE, "consumerGroup": "ledger"})
        query = "SELECT queen.dlq_plan(%s, %s, filter => %s, canary => %s, rate => 1000) ->> 'planId'"
        plan: str = self.value(query, reason, remediation, selection, canary)
        self.run_plan(plan)
        return plan

    def dead_letter_of(self, account: int) -> object:
        """Return the id of an account's dead letter."""
        return self.value("SELECT id FROM queen.dlq_list_v2(%s) WHERE partition = %s", QUEUE, str(account))

    def wait_for_group(self, group: str) -> None:
        """Wait until a group has handled all that it can."""
        self.wait_until("SELECT NOT queen.has_work(%s, %s)", QUEUE, group, doing=SKIP_RETRY_PAUSES)

    def report(self, step: str, group: str = "ledger") -> None:
        """Print what a step leaves behind."""
        self.wait_for_group(group)
        dead = self.value("SELECT count(*) FROM queen.dlq_list_v2(%s, %s)", QUEUE, group)
        query = "SELECT waiting FROM queen.blocked_keys WHERE (queue, consumer_group) = (%s, %s)"
        waiting = [events for (events,) in self.db.execute(query, [QUEUE, group])]
        print(f"{step:32} dead letters: {dead:2}   blocked keys: {len(waiting):2}   waiting events: {sum(waiting):2}")


def main() -> None:
    """Run the incident, and stop the services."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--no-blocking", action="store_true", help="turn the group option blockOnDeadLetter off")
    incident = Incident(blocks=not parser.parse_args().no_blocking)
    try:
        incident.tell()
    finally:
        incident.stop()


if __name__ == "__main__":
    main()
