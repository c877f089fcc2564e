"""Sends orders through four services, breaks some things, repairs them as operators would, and checks the result."""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, LiteralString

import psycopg
from queen_jobs import publish

QUEUE = "orders_example"
ORDERS = 1000
UNKNOWN_CURRENCY, UNKNOWN_SKU = 500, 847
STALL_SECONDS = 400

SERVICES = {
    "analytics": ["node", "dist/analytics.js"],
    "notification": [sys.executable, "-m", "queen_jobs", "notification"],
    "payment": ["node", "dist/payment.js"],
    "inventory": [sys.executable, "-m", "queen_jobs", "inventory"],
}

IS_SETTLED = "SELECT sum(pending + processing) = 0 FROM queen.consumer_groups WHERE queue = %s"

DEAD_LETTERS = """
SELECT array_agg(concat_ws(' ', consumer_group, payload ->> 'type', payload ->> 'order', error_code)
                 ORDER BY consumer_group, partition, "offset")
  FROM queen.dlq_list(queue => %s)"""

# A replay has the place of its original.
OUT_OF_ORDER = """
WITH m AS (SELECT message_id, partition, payload, min("offset") OVER (PARTITION BY payload) AS place
             FROM queen.messages(%s, max_rows => 10000))
SELECT array_agg(concat_ws(' ', service, payload ->> 'type', partition))
  FROM (SELECT *, lag(place) OVER (PARTITION BY service, partition ORDER BY position) AS before
          FROM handled JOIN m ON message_id = event_id) h
 WHERE place <= before"""


class Story:
    """The database, and the processes of the services."""

    def __init__(self) -> None:
        self.db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def tell(self, services: list[str]) -> None:
        """Run from the first order to the last check."""
        self.db.execute(Path("schema.sql").read_bytes())
        for name in services:
            self.start(name)
        self.db.execute("""SELECT queen.push(%s, '{"order": "nonsense"}')""", [QUEUE])
        for order in range(1, ORDERS + 1):
            self.place(order)
            if order == ORDERS // 2:
                self.wait_until("SELECT count(*) > 0 FROM charge")
                print("kill -9 payment; the events that it has held come again when their lease ends, after a minute")
                self.processes["payment"].kill()
                self.processes["payment"].wait()
                self.start("payment")
        self.wait_until(IS_SETTLED, QUEUE)
        poison = [f"{group} nonsense unreadable_event" for group in ("inventory", "notification", "payment")]
        planted = [
            f"analytics OrderPlaced {UNKNOWN_CURRENCY} fatal",
            f"analytics InventoryReserved {UNKNOWN_CURRENCY} fatal",
            f"inventory OrderPlaced {UNKNOWN_SKU} fatal",
        ]
        self.check("dead letters", [*planted, *poison], DEAD_LETTERS, QUEUE)
        self.repair_and_replay()
        self.check("dead letters", poison, DEAD_LETTERS, QUEUE)
        self.check(
            "charges and their orders", [ORDERS] * 2, "SELECT ARRAY[count(*), count(DISTINCT order_id)] FROM charge"
        )
        self.check("mails", ORDERS, "SELECT count(*) FROM mail")
        self.check("events in analytics", 4 * ORDERS + 1, "SELECT count(*) FROM fact")
        self.check("out of order, or twice", [f"inventory OrderPlaced {UNKNOWN_SKU}"], OUT_OF_ORDER, QUEUE)

    def start(self, name: str) -> None:
        """Start a service, and wait until it has subscribed."""
        print(f"{name} starts, and logs to {Path.cwd()}/{name}.log")
        with open(f"{name}.log", "a" if name in self.processes else "w") as log:
            self.processes[name] = subprocess.Popen(SERVICES[name], stdout=log, stderr=log)
        self.wait_until(
            "SELECT count(*) FROM queen.consumer_groups WHERE (queue, consumer_group) = (%s, %s)", QUEUE, name
        )

    def place(self, order: int) -> None:
        """Store an order together with its event. The customer then corrects her address."""
        sku, currency = "coffee" if order == UNKNOWN_SKU else "tea", "CHF" if order == UNKNOWN_CURRENCY else "EUR"
        with self.db.transaction():
            self.db.execute("INSERT INTO orders VALUES (%s, 'Elm Street')", [order])
            event = {"type": "OrderPlaced", "order": order, "sku": sku, "cents": 450, "currency": currency}
            publish(self.db, QUEUE, event, key=order)
        with self.db.transaction():
            self.db.execute("UPDATE orders SET address = 'Oak Street' WHERE id = %s", [order])
            publish(self.db, QUEUE, {"type": "AddressChanged", "order": order, "address": "Oak Street"}, key=order)

    def repair_and_replay(self) -> None:
        """Act as two operators. Only a superuser can do that on one connection."""
        self.db.execute(
            "INSERT INTO shelf VALUES ('coffee'); INSERT INTO currency VALUES ('CHF'); SET queen.actor = ada"
        )
        plan = self.value(
            """SELECT queen.dlq_plan('master data was missing', 'added', auto_widen => true,
                                     filter => jsonb_build_object('queue', %s::text, 'code', 'fatal'))""",
            QUEUE,
        )
        print(f"ada plans to replay {plan['planned']} events, each to its {plan['replayTo']}, and bob approves")
        self.db.execute("SET queen.actor = bob")
        self.db.execute("SELECT queen.dlq_approve(%s), queen.dlq_run(%s)", [plan["planId"]] * 2)
        while self.value("SELECT queen.dlq_plan_status(%s) ->> 'state' = 'running'", plan["planId"]):
            self.db.execute("CALL queen.run_replays()")
            time.sleep(0.1)
        self.wait_until(IS_SETTLED, QUEUE)

    def value(self, query: LiteralString, *arguments: object) -> Any:
        """Return the only value of a query."""
        return self.db.execute(query, arguments).fetchall()[0][0]

    def wait_until(self, query: LiteralString, *arguments: object) -> None:
        """Repeat a query until it is true."""
        deadline = time.monotonic() + STALL_SECONDS
        while not self.value(query, *arguments):
            for name, process in self.processes.items():
                if process.poll() is not None:
                    sys.exit(f"{name} has ended:\n{Path(f'{name}.log').read_text()}")
            if time.monotonic() > deadline:
                sys.exit(f"this has not become true: {query}")
            time.sleep(0.3)

    def check(self, what: str, expected: object, query: LiteralString, *arguments: object) -> None:
        """Print the value of a query, and end the program if it is wrong."""
        print(f"{what}: {(found := self.value(query, *arguments))}")
        if found != expected:
            sys.exit(f"expected {expected}")


def main() -> None:
    """Tell the story, and stop the services."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", nargs="+", choices=list(SERVICES), default=[], help="start these services first")
    services = list(dict.fromkeys([*parser.parse_args().first, *SERVICES]))
    os.environ["PGOPTIONS"] = "-c search_path=orders_example"
    story = Story()
    try:
        story.tell(services)
    finally:
        for process in story.processes.values():
            process.terminate()
        for process in story.processes.values():
            process.wait()


if __name__ == "__main__":
    main()
