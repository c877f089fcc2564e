"""The next release of the ledger, which also handles rebates. Run it with `python -m queen_jobs ledger_v2`."""

from dataclasses import dataclass

from database import pool
from ledger import BOOK, ledger
from psycopg import Connection
from queen_jobs import once


@dataclass
class RebateGranted:
    """A rebate on all deliveries so far."""

    account: int
    percent: int


@ledger.on("RebateGranted")
@once(pool)
def grant_rebate(event: RebateGranted, tx: Connection) -> None:
    """Lower the balance."""
    tx.execute(
        "UPDATE account SET balance = balance - balance * %s / 100 WHERE (book, id) = (%s, %s)",
        [event.percent, BOOK, event.account],
    )
