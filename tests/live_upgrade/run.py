"""Follows docs/guides/upgrade.md from the last release to this checkout, while that release's programs keep working.

Workers and subscribers in three languages, and clients of a sidecar, run in two databases, of which one has called
`use_defaults`. The test fails if the ledger shows a lost, doubled or reordered message, or if a program exits.
`make test-live-upgrade` runs it, with the extension that is installed in the PostgreSQL of PG_CONFIG.

QUEEN_OLD_DESTDIR   a folder that `make install DESTDIR=…` of the last release has filled (default: build it from git)
QUEEN_OLD_SIDECAR   with it, the program `queen` of that release
QUEEN_NEW_SIDECAR   the program of this checkout (default: target/debug/queen)
QUEEN_HTTP_PORT     the first of the sidecars' two ports on 127.0.0.1 (default: 6711)
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import astuple, fields
from pathlib import Path

from builds import LANGUAGES, RELEASE, Build, current_build, released_build, released_programs
from ledger import DELAY_SECONDS, EARLY_JOBS, TABLES, Balance, balance, entry
from server import Server
from traffic import HttpClient, Loop, SqlProducer

FIRST_PORT = int(os.environ.get("QUEEN_HTTP_PORT", "6711"))
CONSUMERS = [f"{language} {kind}" for language in LANGUAGES for kind in ("subscriber", "worker")]
PUSH_PAUSE_SECONDS = 0.1
BOOKINGS_BETWEEN_STEPS = 50
# Longer than a lease, which a job waits for if the restart has cut off its pop.
WAIT_TIMEOUT_SECONDS = 180


def wait_until(what: str, is_true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while not is_true():
        if time.monotonic() > deadline:
            raise TimeoutError(f"this has not become true: {what}")
        time.sleep(0.5)


class Shop:
    """A database with its programs, its sidecar and its clients."""

    def __init__(self, server: Server, name: str, port: int, logs: Path, cleanup: ExitStack) -> None:
        self.server, self.name, self.logs, self.cleanup = server, name, logs, cleanup
        self.http = HttpClient(port)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.loops: dict[str, Loop] = {}
        server.sql("postgres", f"CREATE DATABASE {name}")
        server.sql(name, f"CREATE EXTENSION queen; {TABLES}")

    def start(self, name: str, command: list[str | Path], **variables: str) -> None:
        with (self.logs / f"{self.name}, {name}.log").open("a") as log:
            process = subprocess.Popen(command, cwd=self.logs, env=os.environ | variables, stdout=log, stderr=log)
        self.cleanup.callback(process.kill)
        self.processes[name] = process

    def stop(self, name: str) -> None:
        self.require_processes()
        process = self.processes.pop(name)
        process.terminate()
        if status := process.wait(WAIT_TIMEOUT_SECONDS):
            raise RuntimeError(f"{self.name}: the {name} has stopped with status {status}")

    def require_processes(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{self.name}: the {name} has exited with status {process.returncode}")

    def start_consumer(self, consumer: str, programs: dict[str, Path]) -> None:
        language, kind = consumer.split()
        self.start(consumer, [programs[language], kind], DATABASE_URL=self.server.url(self.name, "app"))

    def start_sidecar(self, build: Build) -> None:
        self.start(
            "sidecar",
            [build.sidecar, "serve"],
            DATABASE_URL=self.server.url(self.name, "sidecar"),
            QUEEN_BIND_ADDR="127.0.0.1",
            PORT=str(self.http.port),
            FILE_BUFFER_DIR=f"{self.name}-buffer",
        )

    def has_all_groups(self) -> bool:
        self.require_processes()
        return self.server.sql(self.name, "SELECT count(*) FROM queen.consumer_groups")[0][0] >= len(CONSUMERS)

    def start_clients(self) -> None:
        wait_until(f"{self.name} has all groups", self.has_all_groups)
        producer = SqlProducer(self.server.url(self.name, "app"))
        self.loops = {
            "push in SQL": Loop(producer.publish, PUSH_PAUSE_SECONDS),
            "push over HTTP": Loop(self.http.push, PUSH_PAUSE_SECONDS),
            "pop over HTTP": Loop(self.http.consume, 0),
        }
        for loop in self.loops.values():
            self.cleanup.callback(loop.stopping.set)

    def progress(self) -> dict[str, int]:
        """Return how many entries each consumer has booked, and how many calls over HTTP have succeeded."""
        self.require_processes()
        booked = dict(self.server.sql(self.name, "SELECT consumer, count(DISTINCT n) FROM ledger GROUP BY 1"))
        over_http = {"push": self.http.pushes["queued"], "ack": len(self.http.acknowledged)}
        return {consumer: booked.get(consumer, 0) for consumer in CONSUMERS} | over_http

    def stop_producers(self) -> None:
        for name in ("push in SQL", "push over HTTP"):
            self.loops[name].stop()

    def finish(self) -> dict[str, Balance]:
        """Wait for the consumers, stop them, and return their figures."""
        sent, pushed = self.server.sql(self.name, "SELECT count(*) FROM sent")[0][0], self.loops["push over HTTP"].done

        def is_all_booked() -> bool:
            progress = self.progress()
            return all(progress[consumer] >= sent for consumer in CONSUMERS) and len(self.http.bookings) >= pushed

        # The figures then say what is missing.
        with suppress(TimeoutError):
            wait_until("all is booked", is_all_booked)
        # A doubled job would come no later than this.
        time.sleep(DELAY_SECONDS)
        self.loops["pop over HTTP"].stop()
        for name in list(self.processes):
            self.stop(name)
        balances = {"HTTP": balance(pushed, self.http.bookings, is_ordered=True)}
        for consumer in CONSUMERS:
            query = "SELECT n, attempt FROM ledger WHERE consumer = %(consumer)s ORDER BY id"
            bookings = self.server.sql(self.name, query, {"consumer": consumer})
            balances[consumer] = balance(sent, bookings, is_ordered=consumer.endswith("subscriber"))
        return balances

    def report(self, balances: dict[str, Balance]) -> bool:
        """Print the figures, and return whether they are right."""
        print(f"\n{self.name:24}", *(f"{field.name:>12}" for field in fields(Balance)))
        for consumer, figures in balances.items():
            print(f"{consumer:24}", *(f"{figure:12}" for figure in astuple(figures)))
        delayed = [n for n in range(balances[CONSUMERS[0]].sent) if entry(n)["delay"]]
        [(early,)] = self.server.sql(self.name, EARLY_JOBS, {"delayed": delayed})
        [(dead,)] = self.server.sql(self.name, "SELECT queen.dlq_count()")
        findings = self.server.sql(self.name, "SELECT * FROM queen.verify()")
        print(f"delayed jobs: {len(delayed) * len(LANGUAGES)}, of which too early: {early}")
        print(f"dead letters: {dead}; findings of verify: {findings}")
        print(f"pushes over HTTP: {dict(self.http.pushes)}; deliveries after an unconfirmed ack: {self.http.repeats}")
        print("longest waits:", ", ".join(f"{name} {loop.longest_wait:.1f} s" for name, loop in self.loops.items()))
        return all(figures.is_right() for figures in balances.values()) and not (early or dead or findings)


def require_progress(step: str, shops: list[Shop]) -> None:
    """Wait until each consumer has booked more entries, and each sidecar has pushed, popped and acknowledged more."""
    before = [shop.progress() for shop in shops]
    for shop, counts in zip(shops, before, strict=True):

        def has_advanced(shop: Shop = shop, counts: dict[str, int] = counts) -> bool:
            return all(count >= counts[name] + BOOKINGS_BETWEEN_STEPS for name, count in shop.progress().items())

        try:
            wait_until(f"{shop.name} works {step}", has_advanced)
        except TimeoutError as error:
            error.add_note(f"before: {counts}\nnow: {shop.progress()}")
            raise
    print(f"all programs work {step}")


def upgrade(server: Server, shops: list[Shop], new: Build, programs: dict[str, Path]) -> None:
    """Take the steps of the guide."""
    require_progress(f"with {RELEASE}", shops)
    usual = [(shop.http.statuses(), shop.http.metrics()) for shop in shops]
    server.install(new)
    require_progress("beside the new files", shops)
    server.control("restart")
    # The guide says to update immediately. This pause lets each program meet the refusals before the update.
    time.sleep(5)
    print("before the update, /health answers", [shop.http.send("GET", "/health")[0] for shop in shops])
    server.update_databases()
    require_progress("after the update, with the old sidecar", shops)
    for shop, (before, metrics) in zip(shops, usual, strict=True):
        now = shop.http.statuses()
        changed = {route: status for route, status in now.items() if status != before[route]}
        print(f"{shop.name}: /health answers {now['GET /health']}. Of {len(now)} routes, these have changed: {changed}")
        print(f"{shop.name}: of {len(metrics)} metrics, these are missing: {sorted(metrics - shop.http.metrics())}")
        shop.stop("sidecar")
        shop.start_sidecar(new)
    require_progress("with the new sidecar", shops)
    for shop in shops:
        for consumer in CONSUMERS:
            shop.stop(consumer)
            shop.start_consumer(consumer, programs)
    require_progress("after their own restart", shops)


def run(folder: Path, cleanup: ExitStack) -> bool:
    """Return whether the ledgers are right."""
    old, programs = released_build(), released_programs(folder)
    server = Server(Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="queen-live-server-"))))
    cleanup.callback(shutil.copy, server.folder / "log", folder / "postgresql.log")
    cleanup.callback(server.stop)
    server.install(old)
    server.control("start")
    server.sql("postgres", "CREATE ROLE app LOGIN")
    shops = [Shop(server, name, FIRST_PORT + n, folder, cleanup) for n, name in enumerate(["plain", "with_call"])]
    server.sql("with_call", "SELECT queen.use_defaults('0.7')")
    server.sql("plain", "GRANT queen_producer, queen_consumer TO app; CREATE ROLE sidecar LOGIN IN ROLE queen_sidecar")
    for shop in shops:
        shop.start_sidecar(old)
        for consumer in CONSUMERS:
            shop.start_consumer(consumer, programs)
    for shop in shops:
        shop.start_clients()
    upgrade(server, shops, current_build(), programs)
    for shop in shops:
        shop.stop_producers()
    return all([shop.report(shop.finish()) for shop in shops])


def main() -> None:
    folder = Path(tempfile.mkdtemp(prefix="queen-live-upgrade-"))
    print(f"The logs are in {folder}, and stay there after a failure.")
    with ExitStack() as cleanup:
        if not run(folder, cleanup):
            sys.exit("FAILED: a ledger is wrong")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
