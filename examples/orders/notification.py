"""Thanks the customer. Run it with `python -m queen_jobs notification`."""

from typing import Any

from database import QUEUE, handling
from queen_jobs import Subscriber, current_job

# The limit of the mail server slows no other service.
notification = Subscriber(QUEUE, "notification", rate=(200, 1))


@notification.on("PaymentAuthorized")
def thank(event: dict[str, Any]) -> None:
    """Store the mail."""
    with handling() as connection:
        if current_job().first_time(connection):
            connection.execute("INSERT INTO mail VALUES (%s)", [event["order"]])
