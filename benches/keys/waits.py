"""How long people, subscribers and timers wait. Each function returns seconds."""

import http.client
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

from shop import ORDERED, connect, consume, value

TIMEOUT_SECONDS = 120
STATUS = "/api/v1/status/now"
HISTORY = "/api/v1/analytics/history?seconds=3600"
# The requests of each page. The first one's answer must name a group of the queue.
PAGES = {
    "Overview": [STATUS, HISTORY],
    "a queue's page": ["/api/v1/resources/queues/shop/partitions", STATUS, f"{HISTORY}&queue=shop"],
    "a first scrape": ["/metrics/prometheus"],
}


def repeat_until(step: Callable[[], object], what: str) -> None:
    """Call `step` every 10 ms until it returns something true."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not step():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {TIMEOUT_SECONDS} s for {what}")
        time.sleep(0.01)


def load_page(dsn: str, program: Path, port: int, paths: list[str]) -> float:
    """Send the requests of a page at once to a new sidecar, which has cached nothing."""

    def get(path: str) -> bytes:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            if response.status != 200:
                raise RuntimeError(f"{path} has answered {response.status}: {response.read()!r}")
            return response.read()

    def is_healthy() -> bool:
        if sidecar.poll() is not None:
            raise RuntimeError("the sidecar has ended")
        with suppress(ConnectionError, RuntimeError):
            return bool(get("/health"))
        return False

    settings = {"DATABASE_URL": dsn, "PORT": str(port), "QUEEN_BIND_ADDR": "127.0.0.1", "FILE_BUFFER_DIR": "buffer"}
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen([program.resolve(), "serve"], cwd=folder, env=settings, stdout=subprocess.DEVNULL) as sidecar,
        ThreadPoolExecutor(len(paths)) as threads,
    ):
        try:
            repeat_until(is_healthy, "the sidecar")
            began = time.monotonic()
            repeat_until(lambda: b"shipping" in list(threads.map(get, paths))[0], f"the groups in {paths[0]}")
            return time.monotonic() - began
        finally:
            sidecar.kill()


def first_event_after_resume(dsn: str) -> float:
    """Resume a group whose subscriber waits and pops as the libraries do. One event has come during the pause."""
    pop = f"SELECT queen.ack_lease(lease_id) FROM queen.pop_events('shop', 'payment', '{ORDERED}', 16)"

    def receive() -> bool:
        subscriber.execute("CALL queen.wait('shop', 'payment', 5000)")
        return subscriber.execute(pop).rowcount > 0

    with connect(dsn) as db, connect(dsn) as subscriber, ThreadPoolExecutor(1) as threads:
        repeat_until(lambda: value(db, consume("payment")) == 0, "the end of the backlog")
        db.execute("SELECT queen.pause_group('shop', 'payment')")
        db.execute("""SELECT queen.push('shop', '{"type": "OrderPlaced"}', 'during the pause')""")
        received = threads.submit(repeat_until, receive, "the event")
        time.sleep(0.3)
        began = time.monotonic()
        db.execute("SELECT queen.resume_group('shop', 'payment')")
        received.result()
        return time.monotonic() - began


def latest_timer(dsn: str) -> float:
    """Return the worst lateness of another queue's timers, while the background worker runs a round that tidies."""
    push = """SELECT queen.push('reminders', to_jsonb(due), deliver_at => due)
                FROM CAST(now() + interval '200 ms' AS timestamptz) due"""
    lateness = """SELECT extract(epoch FROM max(created_at - (payload #>> '{}')::timestamptz))
                    FROM queen.messages('reminders', "from" => %s, max_rows => 10000)"""

    def have_all_fired() -> bool:
        return bool(value(db, "SELECT count(*) = 0 FROM queen.timers"))

    def push_until_round_has_ended() -> bool:
        db.execute(push)
        return bool(value(db, "SELECT least(ended_at, tidied_at) >= %s FROM queen.maintenance_progress", since))

    with connect(dsn) as db:
        # The worker reads this when it starts, and sleeps until then.
        db.execute("UPDATE queen.maintenance_progress SET due_at = now() + interval '5 s'")
        db.execute(f"ALTER DATABASE {db.info.dbname} IS_TEMPLATE false")
        db.execute(push)
        repeat_until(have_all_fired, "the background worker")
        since = value(db, "UPDATE queen.maintenance_progress SET tidied_at = now() - interval '1 hour' RETURNING now()")
        repeat_until(push_until_round_has_ended, "a round")
        repeat_until(have_all_fired, "the last timers")
        return float(value(db, lateness, since))
