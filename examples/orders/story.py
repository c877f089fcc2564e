"""Sends orders through four services, breaks some things, repairs them as operators would, and checks the result."""

import argparse
import sys
from pathlib import Path

from queen_jobs import publish
from services import Services

QUEUE = "orders_example"
ORDERS = 1000
UNKNOWN_CURRENCY, UNKNOWN_SKU = 500, 847

SERVICES = {
    "analytics": ["node", "dist/analytics.js"],
    "notification": [sys.executable, "-m", "queen_jobs", "notification"],
    "payment": ["node", "dist/payment.js"],
    "inventory": [sys.executable, "-m", "queen_jobs", "inventory"],
}

IS_SETTLED = "SELECT sum(pending + processing) = 0 FROM queen.consumer_groups WHERE queue = %s"

IS_SETTLED_OR_BLOCKED = """
SELECT sum(pending + processing) = (SELECT coalesce(sum(waiting), 0) FROM queen.blocked_keys b WHERE b.queue = g.queue)
  FROM queen.consumer_groups g WHERE queue = %s GROUP BY queue"""

BLOCKED_KEYS = "SELECT array_agg(concat_ws(' ', consumer_group, partition)) FROM queen.blocked_keys WHERE queue = %s"

LOGINS = """
SELECT count(DISTINCT usename) FROM pg_stat_activity
 WHERE datname = current_database() AND starts_with(usename, 'orders_example')
   AND pg_has_role(usename, 'queen_service', 'USAGE')"""

DEAD_LETTERS = """
SELECT array_agg(concat_ws(' ', consumer_group, payload ->> 'type', payload ->> 'order', error_code)
                 ORDER BY consumer_group, partition, "offset")
  FROM queen.dlq_list_v2(queue => %s)"""

# A replay has the place of its original.
OUT_OF_ORDER = """
WITH m AS (SELECT message_id, partition, payload, min("offset") OVER (PARTITION BY payload) AS place
             FROM queen.messages(%s, max_rows => 10000))
SELECT array_agg(concat_ws(' ', service, payload ->> 'type', partition))
  FROM (SELECT *, lag(place) OVER (PARTITION BY service, partition ORDER BY position) AS before
          FROM handled JOIN m ON message_id = event_id) h
 WHERE place <= before"""


class Story(Services):
    """Acts as the shop and as its operators."""

    def tell(self, services: list[str]) -> None:
        """Run from the first order to the last check."""
        self.urls = {name: self.create_login(f"orders_example_{name}") for name in services}
        self.db.execute(Path("schema.sql").read_bytes())
        for name in services:
            self.start(name)
        self.db.execute("""SELECT queen.push(%s, '{"order": "nonsense"}')""", [QUEUE])
        for order in range(1, ORDERS + 1):
            self.place(order)
            if order == ORDERS // 2:
                self.wait_until("SELECT count(*) > 0 FROM charge")
                print("kill -9 payment; the events that it has held come again when their lease ends, after a minute")
                self.kill("payment")
                self.start("payment")
        self.wait_until(IS_SETTLED_OR_BLOCKED, QUEUE)
        poison = [f"{group} nonsense unreadable_event" for group in ("inventory", "notification", "payment")]
        planted = [
            f"analytics OrderPlaced {UNKNOWN_CURRENCY} fatal",
            f"analytics InventoryReserved {UNKNOWN_CURRENCY} fatal",
            f"inventory OrderPlaced {UNKNOWN_SKU} fatal",
        ]
        self.check("dead letters", [*planted, *poison], DEAD_LETTERS, QUEUE)
        self.check("blocked keys", [f"inventory {UNKNOWN_SKU}"], BLOCKED_KEYS, QUEUE)
        self.repair_and_replay()
        self.check("dead letters", poison, DEAD_LETTERS, QUEUE)
        self.check(
            "charges and their orders", [ORDERS] * 2, "SELECT ARRAY[count(*), count(DISTINCT order_id)] FROM charge"
        )
        self.check("services with a login of their own", len(services), LOGINS)
        self.check("mails", ORDERS, "SELECT count(*) FROM mail")
        self.check("events in analytics", 4 * ORDERS + 1, "SELECT count(*) FROM fact")
        self.check("out of order, or twice", None, OUT_OF_ORDER, QUEUE)

    def start(self, name: str) -> None:
        """Start a service, and wait until it has subscribed."""
        print(f"{name} starts, and logs to {Path.cwd()}/{name}.log")
        self.spawn(name, SERVICES[name], DATABASE_URL=self.urls[name])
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
        self.db.execute("SELECT queen.dlq_approve(%s)", [plan["planId"]])
        self.run_plan(plan["planId"])
        self.wait_until(IS_SETTLED, QUEUE)


def main() -> None:
    """Tell the story, and stop the services."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", nargs="+", choices=list(SERVICES), default=[], help="start these services first")
    services = list(dict.fromkeys([*parser.parse_args().first, *SERVICES]))
    story = Story("orders_example")
    try:
        story.tell(services)
    finally:
        story.stop()


if __name__ == "__main__":
    main()
