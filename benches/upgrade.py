"""Follows docs/guides/upgrade.md under traffic, with a standby and a sidecar, and prints how long clients waited.

OLD and NEW are folders that `make install DESTDIR=…` of the two versions has filled. Run it as root, with psycopg 3.
"""

import argparse
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psycopg

PRIMARY, STANDBY, HTTP_PORT = 6701, 6702, 6703
CHECK = Path(__file__).parent.parent / "tests/upgrade/check.py"


class Lab:
    """A copy of Debian's PostgreSQL 15, with a primary and a standby that listen on sockets only."""

    def __init__(self) -> None:
        """Copy PostgreSQL into a temporary folder."""
        self.folder = Path(tempfile.mkdtemp(prefix="queen-upgrade-"))
        for part in ("usr/lib/postgresql", "usr/share/postgresql"):
            shutil.copytree(f"/{part}", self.folder / part, ignore=shutil.ignore_patterns("queen*", "bitcode"))
        shutil.chown(self.folder, "postgres")

    def install(self, destdir: Path) -> None:
        """Replace queen's files by new ones, as a package manager does."""
        for file in destdir.glob("usr/*/postgresql/15/*/queen*"):
            target = self.folder / file.relative_to(destdir)
            target.unlink(missing_ok=True)
            shutil.copy(file, target)

    def run(self, program: str, *arguments: str) -> None:
        """Run a program of PostgreSQL."""
        command = ["runuser", "-u", "postgres", "--", f"usr/lib/postgresql/15/bin/{program}", *arguments]
        subprocess.run(command, cwd=self.folder, check=True, stdout=subprocess.DEVNULL)

    def control(self, verb: str, port: int) -> None:
        """Start, restart or stop a server."""
        options = f"-p {port} -k {self.folder} -c listen_addresses= -c shared_preload_libraries=queen"
        self.run("pg_ctl", verb, "-w", "-D", str(port), "-l", f"{port}.log", "-o", options)

    def dsn(self, database: str, port: int = PRIMARY) -> str:
        """Return a connection string."""
        return f"host={self.folder} port={port} user=postgres dbname={database}"

    def sql(self, database: str, statement: str, port: int = PRIMARY) -> list[Any]:
        """Run a statement in a new session, and return its first column."""
        with psycopg.connect(self.dsn(database, port), autocommit=True) as connection:
            cursor = connection.execute(statement)
            return [row[0] for row in cursor.fetchall()] if cursor.description else []

    def start_sidecar(self, program: Path) -> subprocess.Popen[bytes]:
        """Start a sidecar with a login that has only the role queen_sidecar."""
        url = f"postgresql://sidecar@{str(self.folder).replace('/', '%2F')}:{PRIMARY}/shop"
        settings = {"DATABASE_URL": url, "PORT": str(HTTP_PORT), "QUEEN_BIND_ADDR": "127.0.0.1"}
        with (self.folder / "sidecar.log").open("a") as log:
            return subprocess.Popen(
                [program, "serve"], cwd=self.folder, env=os.environ | settings, stdout=log, stderr=log
            )


class Client(threading.Thread):
    """Repeats a step until it is stopped, and notes the longest time between two successes."""

    def __init__(self, name: str, step: Callable[[int], None]) -> None:
        """Start the thread."""
        super().__init__(name=name, daemon=True)
        self.step, self.done, self.longest_wait, self.stopped = step, 0, 0.0, threading.Event()
        self.start()

    def run(self) -> None:
        """Repeat a failed step with the same number."""
        last = time.monotonic()
        while not self.stopped.wait(0.02):
            try:
                self.step(self.done)
            except (psycopg.Error, OSError, http.client.HTTPException):
                continue
            self.done += 1
            self.longest_wait, last = max(self.longest_wait, time.monotonic() - last), time.monotonic()


def request(method: str, path: str, body: object = None) -> Any:
    """Call the sidecar, and raise OSError unless it succeeds."""
    connection = http.client.HTTPConnection("127.0.0.1", HTTP_PORT, timeout=60)
    connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
    response = connection.getresponse()
    text = response.read()
    if response.status >= 300:
        raise OSError(response.status)
    return json.loads(text or "{}")


def start_clients(lab: Lab, received: set[int]) -> list[Client]:
    """Start a producer and a consumer in SQL, and the same over HTTP."""

    def push(n: int) -> None:
        lab.sql("shop", f"SELECT queen.push('sql', '{n}', 'p{n % 4}', 'm{n}')")

    def pop(_: int) -> None:
        lab.sql(
            "shop",
            """WITH m AS (SELECT * FROM queen.pop('sql', 'g', 10, auto_ack => true, subscription_mode => 'all'))
               INSERT INTO received SELECT payload::int FROM m""",
        )

    def http_push(n: int) -> None:
        item = {"queue": "http", "partition": f"p{n % 4}", "payload": n, "transactionId": f"m{n}"}
        if request("POST", "/api/v1/push", {"items": [item]})[0]["status"] not in ("queued", "duplicate", "buffered"):
            raise OSError(n)

    def http_pop(_: int) -> None:
        path = "/api/v1/pop/queue/http?consumerGroup=g&subscriptionMode=all&batch=10&leaseSeconds=2"
        messages = request("GET", path).get("messages", [])
        received.update(message["data"] for message in messages)
        for message in messages:
            keys = {key: message[key] for key in ("transactionId", "partitionId", "leaseId")}
            request("POST", "/api/v1/ack", keys | {"consumerGroup": "g", "status": "completed"})

    return [Client(step.__name__, step) for step in (push, http_push, pop, http_pop)]


def fill_large(lab: Lab) -> None:
    """Store a million messages with keys, which a group has begun to read, and 100,000 audit events."""
    lab.sql(
        "large",
        """SELECT count(*) FROM generate_series(1, 10000) n, queen.push_many('q',
               ARRAY(SELECT jsonb_build_object('n', n, 'i', i) FROM generate_series(1, 100) i), 'p' || n % 1000,
               ARRAY(SELECT n || '-' || i FROM generate_series(1, 100) i));""",
    )
    lab.sql("large", "SELECT FROM queen.pop('q', 'g', 1000000, max_partitions => 1000, subscription_mode => 'all')")
    lab.sql(
        "large",
        """INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail)
           SELECT queen.current_tenant(), 'ada', 'replayed', gen_random_uuid(), 'q', 'g',
                  jsonb_build_object('messageId', gen_random_uuid(), 'originalMessageId', gen_random_uuid())
             FROM generate_series(1, 100000)""",
    )


def upgrade(lab: Lab, options: argparse.Namespace, sidecars: list[subprocess.Popen[bytes]]) -> bool:
    """Fill the old version, upgrade it, and return whether everything has arrived."""
    for database in ("shop", "stored", "large"):
        lab.sql("postgres", f"CREATE DATABASE {database}")
        lab.sql(database, "CREATE EXTENSION queen")
    lab.sql("shop", "CREATE TABLE received (n int); CREATE ROLE sidecar LOGIN IN ROLE queen_sidecar")
    # The checks run timers themselves, with a key that a background worker lacks. A template gets no worker.
    lab.sql("postgres", "ALTER DATABASE stored IS_TEMPLATE true")
    stored = ["--dsn", lab.dsn("stored"), "--expect", str(lab.folder / "expect.json")]
    subprocess.run([sys.executable, "-B", CHECK, "fill", *stored], check=True)
    fill_large(lab)
    lab.run("pg_basebackup", "-d", lab.dsn("postgres"), "-R", "-c", "fast", "-D", str(STANDBY))
    lab.control("start", STANDBY)
    sidecars.append(lab.start_sidecar(options.old_sidecar))
    time.sleep(3)
    received: set[int] = set()
    clients = start_clients(lab, received)
    time.sleep(5)

    lab.install(options.new)
    lab.control("restart", STANDBY)
    started = time.monotonic()
    lab.control("restart", PRIMARY)
    print(f"restart: {time.monotonic() - started:.2f} s")
    for database in ("shop", "stored", "large"):
        started = time.monotonic()
        lab.sql(database, "ALTER EXTENSION queen UPDATE")
        print(f"update of {database}: {time.monotonic() - started:.2f} s")
    before = [client.done for client in clients]
    time.sleep(5)
    old_sidecar_works = all(client.done > done for client, done in zip(clients, before, strict=True))
    sidecars[0].terminate()
    sidecars[0].wait()
    sidecars.append(lab.start_sidecar(options.new_sidecar))
    time.sleep(5)

    for client, pause in zip(clients, (0, 5, 0, 0), strict=True):
        client.stopped.set()
        client.join()
        print(f"{client.name}: {client.done} calls, longest wait {client.longest_wait:.2f} s")
        time.sleep(pause)
    in_sql = lab.sql("shop", "SELECT n FROM received ORDER BY n")
    results = {
        "the old sidecar serves the updated database": old_sidecar_works,
        "each SQL message arrived once": in_sql == list(range(clients[0].done)),
        "each HTTP message arrived": received == set(range(clients[1].done)),
        "the standby has the million": lab.sql("large", "SELECT messages FROM queen.queues", STANDBY) == [1000000],
        "stored data": subprocess.run([sys.executable, "-B", CHECK, "check", *stored], check=False).returncode == 0,
    }
    for name, result in results.items():
        print(f"{name}: {'yes' if result else 'NO'}")
    return all(results.values())


def main() -> None:
    """Run the upgrade, and clean up."""
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("old", "old_sidecar", "new", "new_sidecar"):
        parser.add_argument(name, type=lambda text: Path(text).resolve(), metavar=name.upper())
    options = parser.parse_args()
    lab = Lab()
    sidecars: list[subprocess.Popen[bytes]] = []
    try:
        lab.install(options.old)
        lab.run("initdb", "-D", str(PRIMARY), "-A", "trust", "-E", "UTF8", "--locale=C")
        lab.control("start", PRIMARY)
        sys.exit(0 if upgrade(lab, options, sidecars) else 1)
    finally:
        for sidecar in sidecars:
            sidecar.kill()
        for port in (STANDBY, PRIMARY):
            if (lab.folder / str(port) / "postmaster.pid").exists():
                lab.control("stop", port)
        shutil.rmtree(lab.folder)


if __name__ == "__main__":
    main()
