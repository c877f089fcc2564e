"""What a job costs, and how long it waits, while most workers on two queues have nothing to do."""

import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from cases import WAIT_ANY, queue, samples, with_job
from cluster import Cluster, end

SECONDS = 3
# The ack notes the time from the call of push to the answer of pop.
WORKER = with_job(
    "SELECT count(*) AS found, max(lease_id::text) AS lease, "
    "max(extract(epoch FROM clock_timestamp()) - payload::numeric) AS waited FROM queen.pop('q')",
    "INSERT INTO waited SELECT :waited FROM queen.ack_lease(:lease);",
    otherwise=WAIT_ANY,
)


@dataclass(frozen=True)
class Waiting:
    """Workers in SQL or Python, and the jobs per second."""

    language: str
    workers: int
    rate: int

    @property
    def name(self) -> str:
        """Return the name of the case."""
        return f"idle-{self.language}-{self.workers}-at-{self.rate}"


WAITING = [*(Waiting(language, n, 100) for language in ("sql", "python") for n in (8, 64)), Waiting("sql", 64, 1000)]


def pgbench(cluster: Cluster, name: str, script: str, clients: int, *options: str) -> list[str]:
    """Return the command that runs a script."""
    (cluster.folder / name).write_text(script)
    chosen = ["-n", "-M", "prepared", "-c", str(clients), *options, "-f", str(cluster.folder / name), "bench"]
    return [str(cluster.programs / "pgbench"), *cluster.address(), *chosen]


def wait_for(cluster: Cluster, condition: str) -> None:
    """Wait until a query is true."""
    deadline = time.monotonic() + 30
    while cluster.sql("bench", condition) != "t":
        if time.monotonic() > deadline:
            raise RuntimeError(f"this has not become true: {condition}")
        time.sleep(0.1)


def library_of(cluster: Cluster) -> Path:
    """Return the folder of the Python library that belongs to the cluster's version."""
    root = Path(__file__).resolve().parents[2]
    if (frozen := root / "tests/releases" / cluster.version() / "libraries.tar.gz").exists():
        root = cluster.folder / "libraries"
        shutil.unpack_archive(frozen, root)
    return root / "clients/python/src"


def measure_waiting(cluster: Cluster, case: Waiting) -> tuple[float, float, float]:
    """Return the jobs per second, the server's ms of CPU time for each, and their median wait in ms (0 in Python)."""
    cluster.fresh(samples(), *queue(), "CREATE UNLOGGED TABLE waited (seconds float8)")
    command = pgbench(cluster, "worker", WORKER, case.workers, "-T", "600")
    if case.language == "python":
        database = f"host={cluster.folder} port={cluster.port} user=postgres dbname=bench"
        command = [
            "env",
            f"PYTHONPATH={library_of(cluster)}",
            sys.executable,
            str(Path(__file__).with_name("worker.py")),
            database,
            str(case.workers),
        ]
    with ExitStack() as cleanup:
        cleanup.callback(end, subprocess.Popen(command, stdout=subprocess.DEVNULL))
        wait_for(
            cluster, f"SELECT count(*) >= {case.workers} FROM pg_stat_activity WHERE query ~ '^CALL queen.wait_any'"
        )
        arguments = "to_jsonb(extract(epoch FROM statement_timestamp()))"
        if case.language == "python":
            # pgbench would take what follows a colon for a variable.
            copy = "format('%L, headers => %L', payload, headers)"
            arguments = cluster.sql("bench", f"SELECT {copy} FROM queen.messages('q') WHERE payload <> '0'")
            arguments = re.sub(r":(?=\w)", r"\\u003a", arguments)
        push = f"SELECT status FROM queen.push('q', {arguments})"
        # The first run warms the connections up.
        for seconds in (1, SECONDS):
            cluster.sql("bench", "DELETE FROM waited")
            before = cluster.cpu_micros()
            producer = pgbench(cluster, "producer", push, 4, "-R", str(case.rate), "-T", str(seconds))
            jobs = int(re.findall(r"processed: (\d+)", subprocess.check_output(producer, text=True))[0])
            micros = cluster.cpu_micros() - before
        wait_for(cluster, "SELECT pending + processing + queen.dlq_count() = 0 FROM queen.queues WHERE queue = 'q'")
        waited = cluster.sql("bench", "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY seconds) FROM waited")
    return jobs / SECONDS, micros / jobs / 1000, float(waited or 0) * 1000
