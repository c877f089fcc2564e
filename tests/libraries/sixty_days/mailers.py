"""Two services that join late. Only one says where it starts."""

from typing import Any

from database import pool
from psycopg import Connection
from queen_jobs import Subscriber, current_job, once

careless = Subscriber("ledger_example", "careless")
careful = Subscriber("ledger_example", "careful", start="now")


@once(pool)
def send_mail(_event: dict[str, Any], tx: Connection) -> None:
    """Note who has sent a mail."""
    tx.execute("INSERT INTO mail VALUES (%s)", [current_job().group])


careless.on("Delivered")(send_mail)
careful.on("Delivered")(send_mail)
