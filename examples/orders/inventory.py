"""Reserves what was ordered. Run it with `python -m queen_jobs inventory`."""

from dataclasses import asdict, dataclass
from typing import Any

from database import QUEUE, handling
from queen_jobs import Fatal, Subscriber, current_job, publish

inventory = Subscriber(QUEUE, "inventory")


@dataclass
class OrderPlaced:
    """An event that does not fit waits for newer code, and then becomes a dead letter."""

    order: int
    sku: str
    cents: int
    currency: str


@inventory.on("OrderPlaced")
def reserve(event: OrderPlaced) -> None:
    """Commit the reservation, the next event and the end of this one together."""
    with handling() as connection:
        if not connection.execute("SELECT 1 FROM shelf WHERE sku = %s", [event.sku]).fetchone():
            raise Fatal("unknown article")  # needs a person; any other error is retried for an hour
        if current_job().first_time(connection):
            connection.execute("INSERT INTO reservation VALUES (%s, %s)", [event.order, event.sku])
            publish(connection, QUEUE, {"type": "InventoryReserved", **asdict(event)}, key=event.order)


@inventory.on("AddressChanged")
def print_label(event: dict[str, Any]) -> None:
    """Come after `reserve`, because both events have the order as their key."""
    with handling() as connection:
        if current_job().first_time(connection):
            connection.execute("INSERT INTO label VALUES (%s, %s)", [event["order"], event["address"]])
