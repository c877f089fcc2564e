"""Reserves what was ordered. Run it with `python -m queen_jobs inventory`."""

from dataclasses import asdict, dataclass
from typing import Any

from database import QUEUE, note_handled, pool
from psycopg import Connection
from queen_jobs import Fatal, Subscriber, once, publish

inventory = Subscriber(QUEUE, "inventory")


@dataclass
class OrderPlaced:
    """An event that does not fit waits for newer code, and then becomes a dead letter."""

    order: int
    sku: str
    cents: int
    currency: str


@inventory.on("OrderPlaced")
@once(pool)
def reserve(event: OrderPlaced, tx: Connection) -> None:
    """Commit the reservation, the next event and the end of this one together."""
    note_handled(tx)
    if not tx.execute("SELECT 1 FROM shelf WHERE sku = %s", [event.sku]).fetchone():
        raise Fatal("unknown article")  # needs a person; any other error is retried for an hour
    tx.execute("INSERT INTO reservation VALUES (%s, %s)", [event.order, event.sku])
    publish(tx, QUEUE, {"type": "InventoryReserved", **asdict(event)}, key=event.order)


@inventory.on("AddressChanged")
@once(pool)
def print_label(event: dict[str, Any], tx: Connection) -> None:
    """Come after `reserve`, because both events have the order as their key."""
    note_handled(tx)
    tx.execute("INSERT INTO label VALUES (%s, %s)", [event["order"], event["address"]])
