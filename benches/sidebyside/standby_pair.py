"""A temporary primary, and a synchronous standby behind a relay that delays each direction, as between two zones."""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SETTINGS = """
listen_addresses = '127.0.0.1'
shared_preload_libraries = queen
max_connections = 200
shared_buffers = 512MB
max_wal_size = 8GB
jit = off
"""


class Pair:
    """The primary listens on `port`, the standby on the next one, and the relay on the one after that."""

    def __init__(self, programs: Path, folder: Path, port: int) -> None:
        """Remember the places. Nothing runs yet."""
        self.programs, self.folder, self.port = programs, folder, port
        self.running: list[Path] = []

    def run(self, program: str, *arguments: str) -> str:
        """Run a program of PostgreSQL, and return its output."""
        user = ["runuser", "-u", "postgres", "--"] if os.geteuid() == 0 else []
        command = [*user, str(self.programs / program), *arguments]
        done = subprocess.run(command, cwd="/", stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"{program} has failed: {done.stderr}")
        return done.stdout.strip()

    def client(self, program: str, *arguments: str) -> str:
        """Run a program that connects to the primary."""
        return self.run(program, "-h", str(self.folder), "-p", str(self.port), *arguments)

    def sql(self, database: str, *statements: str) -> str:
        """Run each statement in a transaction of its own."""
        commands = [part for statement in statements for part in ("-c", statement)]
        return self.client("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", database, *commands)

    def start(self, data: Path, port: int, settings: str) -> None:
        """Start a server with further settings."""
        with (data / "postgresql.auto.conf").open("a") as file:
            file.write(f"{settings}\nport = {port}\nunix_socket_directories = '{self.folder}'\n")
        self.run("pg_ctl", "-D", str(data), "-l", f"{data}.log", "-w", "start")
        self.running.append(data)

    def add_standby(self, delay: float) -> None:
        """Make each commit wait for a standby that is `delay` seconds away."""
        data = self.folder / "standby"
        threading.Thread(target=asyncio.run, args=(relay(self.port + 2, self.port, delay),), daemon=True).start()
        self.client("pg_basebackup", "-D", str(data), "--checkpoint=fast", "--no-sync", "--write-recovery-conf")
        self.start(data, self.port + 1, f"primary_conninfo = 'host=127.0.0.1 port={self.port + 2}'")
        self.sql("postgres", "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
        deadline = time.monotonic() + 30
        while self.sql("postgres", "SELECT sync_state FROM pg_stat_replication") != "sync":
            if time.monotonic() > deadline:
                sys.exit("the standby does not follow")
            time.sleep(0.1)


@contextmanager
def started(programs: Path, port: int) -> Iterator[Pair]:
    """Start the primary. Stop both servers at the end, and remove their files."""
    pair = Pair(programs, Path(tempfile.mkdtemp(prefix="queen-bench-", dir="/var/tmp")), port)
    try:
        if os.geteuid() == 0:
            shutil.chown(pair.folder, "postgres")
        data = pair.folder / "primary"
        pair.run("initdb", "-D", str(data), "--auth=trust", "--no-sync", "--encoding=UTF8", "--locale=C")
        pair.start(data, port, SETTINGS)
        yield pair
    finally:
        for data in reversed(pair.running):
            pair.run("pg_ctl", "-D", str(data), "-m", "immediate", "-w", "stop")
        shutil.rmtree(pair.folder)


async def relay(port: int, target: int, delay: float) -> None:
    """Pass connections on, and hold back whatever arrives for `delay` seconds."""

    async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await source.read(1 << 20):
                await asyncio.sleep(delay)
                sink.write(data)
        sink.close()

    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answers, requests = await asyncio.open_connection("127.0.0.1", target)
        await asyncio.gather(forward(reader, requests), forward(answers, writer))

    server = await asyncio.start_server(connect, "127.0.0.1", port)
    await server.serve_forever()
