"""What is sent, and what each consumer must make of it.

A producer in SQL publishes numbered events to the queue `shop`. In each language, an ordered subscriber books each event, and
enqueues a job, which a worker books. Both book under `once`, and their first attempt fails after the booking if the entry
says so. Another producer and consumer do the same over HTTP, without jobs.
"""

from collections import Counter
from dataclasses import dataclass
from typing import Any

KEYS = 5
DELAY_SECONDS = 8

TABLES = """
CREATE TABLE sent (n int PRIMARY KEY);
CREATE TABLE ledger (id bigint GENERATED ALWAYS AS IDENTITY, consumer text, key text, n int, attempt int,
                     booked_at timestamptz DEFAULT clock_timestamp(), begun_at timestamptz DEFAULT now());
GRANT ALL ON sent, ledger TO app"""

# It can be repeated if its commit is unknown, without help from queen.
PUBLISH = """
WITH new AS (INSERT INTO sent VALUES (%(n)s) ON CONFLICT DO NOTHING RETURNING n)
SELECT p.status FROM new, LATERAL queen.push('shop', %(event)s::jsonb || jsonb_build_object('n', new.n), %(key)s) p"""

EARLY_JOBS = f"""
SELECT count(*) FROM ledger job JOIN ledger event ON (event.consumer, event.n) = (replace(job.consumer, 'worker', 'subscriber'), job.n)
 WHERE job.consumer LIKE '%% worker' AND job.n = ANY (%(delayed)s) AND job.booked_at < event.begun_at + interval '{DELAY_SECONDS} s'"""


def entry(n: int) -> dict[str, Any]:
    """Return the payload with this number."""
    return {"key": f"key-{n % KEYS}", "n": n, "fails": n % 7 == 0, "delay": DELAY_SECONDS if n % 3 == 0 else 0}


@dataclass(frozen=True)
class Balance:
    """The figures of one consumer."""

    sent: int
    retried: int
    lost: int
    doubled: int
    reordered: int
    not_retried: int
    """Entries whose failed first attempt was booked."""

    def is_right(self) -> bool:
        return self.retried > 0 and self.lost == self.doubled == self.reordered == self.not_retried == 0


def balance(sent: int, bookings: list[tuple[int, int]], *, is_ordered: bool) -> Balance:
    """Compare the numbers below `sent` with the bookings, which are a number and an attempt each, oldest first."""
    booked, expected = Counter(n for n, _ in bookings), Counter(range(sent))
    newest: dict[str, int] = {}
    reordered = 0
    for n, _ in bookings:
        key = entry(n)["key"]
        reordered += is_ordered and n < newest.get(key, 0)
        newest[key] = max(n, newest.get(key, 0))
    return Balance(
        sent=sent,
        retried=sum(attempt > 1 for _, attempt in bookings),
        lost=(expected - booked).total(),
        doubled=(booked - expected).total(),
        reordered=reordered,
        not_retried=sum(entry(n)["fails"] and attempt == 1 for n, attempt in bookings),
    )
