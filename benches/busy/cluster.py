"""A temporary cluster on a socket of its own, with pg_receivewal as a synchronous standby."""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from benches.cpu import cpu_seconds

INSTALLED = Path("/usr/lib/postgresql/15/bin")
SETTINGS = """
listen_addresses = ''
shared_preload_libraries = queen
max_connections = 230
shared_buffers = 512MB
min_wal_size = 1GB
max_wal_size = 8GB
jit = off
"""


async def relay(source: Path, target: Path) -> None:
    """Pass connections from one socket to another, and hold back whatever arrives for a millisecond."""

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await reader.read(1 << 20):
                await asyncio.sleep(0.001)
                writer.write(data)
        writer.close()

    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answers, requests = await asyncio.open_unix_connection(target)
        await asyncio.gather(forward(reader, requests), forward(answers, writer))

    await (await asyncio.start_unix_server(connect, source)).serve_forever()


@dataclass
class Cluster:
    """A temporary PostgreSQL."""

    programs: Path
    folder: Path
    port: int
    standby: subprocess.Popen[bytes] | None = None

    def run(self, program: str, *arguments: str, text: str = "") -> str:
        """Run a program of PostgreSQL, and return its output."""
        user = "postgres" if os.geteuid() == 0 else None
        command = [str(self.programs / program), *arguments]
        done = subprocess.run(command, cwd=self.folder, user=user, input=text, capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"{program} has failed: {done.stderr}")
        return done.stdout.strip()

    def address(self, offset: int = 0) -> list[str]:
        """Return the options that lead a client here, or with an offset of 1 to the relay."""
        return ["-h", str(self.folder), "-p", str(self.port + offset), "-U", "postgres"]

    def sql(self, database: str, *statements: str) -> str:
        """Run each statement in a transaction of its own."""
        text = ";\n".join(["SET synchronous_commit = off", *statements])
        return self.run("psql", *self.address(), "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", database, text=text)

    def version(self) -> str:
        """Return the version of queen."""
        return self.sql("template1", "SELECT extversion FROM pg_extension WHERE extname = 'queen'")

    def fresh(self, *setup: str, name: str = "bench") -> None:
        """Create a database anew."""
        self.sql("postgres", f"DROP DATABASE IF EXISTS {name} WITH (FORCE)", f"CREATE DATABASE {name}")
        self.sql(name, *setup)

    def add_standby(self) -> None:
        """Make each commit from now on wait for a standby."""
        sockets = [self.folder / f".s.PGSQL.{self.port + offset}" for offset in (1, 0)]
        threading.Thread(target=asyncio.run, args=(relay(*sockets),), daemon=True).start()
        self.sql(
            "postgres", "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_switch_wal(), pg_reload_conf()"
        )
        command = [str(self.programs / "pg_receivewal"), *self.address(1), "--synchronous"]
        self.standby = subprocess.Popen([*command, "-D", tempfile.mkdtemp(dir=self.folder)])
        deadline = time.monotonic() + 30
        while (
            self.sql("postgres", "SELECT max(sync_state) FROM pg_stat_replication HAVING txid_current() > 0") != "sync"
        ):
            if time.monotonic() > deadline:
                raise RuntimeError("the standby does not follow")
            time.sleep(0.1)

    def cpu_micros(self) -> float:
        """Return the CPU time of all processes of the server, also those that have ended."""
        return cpu_seconds(int((self.folder / "data/postmaster.pid").read_text().split()[0])) * 1e6


@contextmanager
def started(programs: Path, port: int = 21600) -> Iterator[Cluster]:
    """Start a cluster. Stop it at the end, and remove its files."""
    cluster = Cluster(programs.resolve(), Path(tempfile.mkdtemp(prefix="queen-speed-", dir="/var/tmp")), port)
    folder = cluster.folder
    with ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, folder)
        (folder / "keys").write_text(f"first:{os.urandom(32).hex()}\n")
        if os.geteuid() == 0:
            for path in (folder, folder / "keys"):
                shutil.chown(path, "postgres")
        cluster.run("initdb", "-D", "data", "-U", "postgres", "--auth=trust", "--no-sync", "-E", "UTF8", "--locale=C")
        with (folder / "data/postgresql.conf").open("a") as file:
            file.write(f"{SETTINGS}port = {port}\nunix_socket_directories = '{folder}'\n")
            file.write(f"queen.encryption_key_file = '{folder}/keys'\n")
        cluster.run("pg_ctl", "-D", "data", "-l", "log", "-w", "start")
        cleanup.callback(cluster.run, "pg_ctl", "-D", "data", "-m", "immediate", "-w", "stop")
        cleanup.callback(lambda: end(cluster.standby) if cluster.standby else None)
        cluster.sql(
            "template1",
            "CREATE EXTENSION queen",
            "CREATE SEQUENCE misses",
            "CREATE SEQUENCE turns",
            "CREATE TABLE sample (n int, payload jsonb)",
            "CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer int)",
        )
        yield cluster


def end(process: subprocess.Popen[bytes]) -> None:
    """End a process, even a suspended one."""
    process.kill()
    process.wait()
