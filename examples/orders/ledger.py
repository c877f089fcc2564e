"""Bills each delivery at the account's price of that moment. Run it with `python -m queen_jobs ledger`."""

import os
from dataclasses import dataclass
from typing import Literal

from database import pool
from psycopg import Connection
from queen_jobs import Subscriber, once

BOOK = os.environ.get("BOOK", "ledger")
# A rebuild refuses to start if events were deleted, as by an erasure. START=oldest accepts that.
START: Literal["oldest"] | None = "oldest" if os.environ.get("START") == "oldest" else None

# A dead letter blocks the later events of its account.
ledger = Subscriber("ledger_example", BOOK, rebuild_of=os.environ.get("REBUILD_OF"), start=START)


@dataclass
class PriceChanged:
    """The price of one box, from now on."""

    account: int
    cents: int


@dataclass
class Delivered:
    """A delivery to the customer."""

    account: int
    boxes: int


@ledger.on("PriceChanged")
@once(pool)
def set_price(event: PriceChanged, tx: Connection) -> None:
    """Store the price. The first one opens the account."""
    tx.execute(
        "INSERT INTO account VALUES (%s, %s, %s) ON CONFLICT (book, id) DO UPDATE SET price = excluded.price",
        [BOOK, event.account, event.cents],
    )


@ledger.on("Delivered")
@once(pool)
def bill(event: Delivered, tx: Connection) -> None:
    """Add the delivery to the balance. If a later price has overtaken it, the amount is wrong."""
    tx.execute(
        "UPDATE account SET balance = balance + %s * price + fee FROM shipping WHERE (book, id) = (%s, %s)",
        [event.boxes, BOOK, event.account],
    )
