"""Reserves what was ordered. Run it with `python -m queen_jobs inventory`."""

from dataclasses import asdict, dataclass
from typing import Any

from database import QUEUE, handling
from queen_jobs import Retry, Subscriber, current_job, publish

# The story sends an event that does not fit, which would wait 15 minutes for newer code.
inventory = Subscriber(QUEUE, "inventory", unknown_jobs_wait=1)


@dataclass
class OrderPlaced:
    """An event that does not fit becomes a dead letter."""

    order: int
    sku: str
    cents: int
    currency: str


@inventory.on("OrderPlaced", retry=Retry(attempts=3, first_pause=0.2))
def reserve(event: OrderPlaced) -> None:
    """Commit the reservation, the next event and the end of this one together."""
    with handling() as connection:
        if current_job().first_time(connection):
            connection.execute("INSERT INTO reservation VALUES (%s, %s)", [event.order, event.sku])
            publish(connection, QUEUE, {"type": "InventoryReserved", **asdict(event)}, key=event.order)


@inventory.on("AddressChanged")
def print_label(event: dict[str, Any]) -> None:
    """Come after `reserve`, because both events have the order as their key."""
    with handling() as connection:
        if current_job().first_time(connection):
            connection.execute("INSERT INTO label VALUES (%s, %s)", [event["order"], event["address"]])
