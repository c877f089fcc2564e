"""Thanks the customer. Run it with `python -m queen_jobs notification`."""

from typing import Any

from database import QUEUE, note_handled, pool
from psycopg import Connection
from queen_jobs import Subscriber, once

# The limit of the mail server slows no other service. A mail that fails must not stop the later ones.
notification = Subscriber(QUEUE, "notification", rate=(200, 1), block_on_dead_letter=False)


@notification.on("PaymentAuthorized")
@once(pool)
def thank(event: dict[str, Any], tx: Connection) -> None:
    """Store the mail. A call to a mail service would pass `current_job().idempotency_key`, because it can repeat."""
    note_handled(tx)
    tx.execute("INSERT INTO mail VALUES (%s)", [event["order"]])
