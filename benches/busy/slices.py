"""Lets several systems take turns in short slices of time, while their clients stay connected."""

import signal
import subprocess
import time
from bisect import bisect
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field

from cases import Case, Side, samples
from cluster import Cluster, end

RAMP = 0.08  # Seconds at the start of a slice that do not count.


@dataclass
class Run:
    """One system in one case."""

    name: str
    cluster: Cluster
    side: Side
    clients: list[subprocess.Popen[bytes]] = field(default_factory=list)
    slices: list[tuple[float, float]] = field(default_factory=list)
    rates: list[float] = field(default_factory=list)
    cpu: float = 0

    def prepare(self, case: Case) -> None:
        """Fill a new database."""
        self.cluster.fresh(samples(case.size), *self.side.setup)
        if case.standby and self.cluster.standby is None:
            self.cluster.add_standby()
        for old in self.cluster.folder.glob("times.*"):
            old.unlink()

    def connect(self, case: Case, cleanup: ExitStack) -> None:
        """Start the clients, warm their connections up, and suspend them."""
        folder, payload = self.cluster.folder, self.cluster.sql("bench", "SELECT payload FROM sample WHERE n = 0")
        kinds = [(self.side.script, case.clients, ["-l", "--log-prefix=times"]), (self.side.worker, case.workers, [])]
        for n, (script, count, log) in enumerate(kind for kind in kinds if kind[1]):
            (folder / f"script{n}").write_text(f"\\set n random(1, 1000000000)\n{script}\n")
            command = [str(self.cluster.programs / "pgbench"), *self.cluster.address(), "-n", *case.options, *log]
            command += ["-c", str(count), "-T", "3600", "-D", f"payload={payload}", "-f", f"script{n}", "bench"]
            self.clients.append(subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL))
            cleanup.callback(end, self.clients[-1])
        connected = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'"
        while self.is_alive() and (
            sum(len(log.read_bytes().splitlines()) for log in folder.glob("times.*")) < 6 * case.clients
            or (case.workers and int(self.cluster.sql("postgres", connected)) <= case.workers)
        ):
            time.sleep(0.1)
        self.send(signal.SIGSTOP)

    def is_alive(self) -> bool:
        """Return whether no pgbench has ended."""
        return all(client.poll() is None for client in self.clients)

    def send(self, number: signal.Signals) -> None:
        """Signal the clients."""
        for client in self.clients:
            client.send_signal(number)

    def slice(self, seconds: float) -> None:
        """Let the clients run."""
        self.send(signal.SIGCONT)
        began = time.time()
        time.sleep(RAMP + seconds)
        self.slices.append((began + RAMP, time.time()))
        self.send(signal.SIGSTOP)

    def finish(self, before: float) -> None:
        """End the clients, and count their transactions."""
        after, until = self.cluster.cpu_micros(), time.time()
        self.send(signal.SIGALRM)  # This tells pgbench that its time is over.
        self.send(signal.SIGCONT)
        if any(codes := [client.wait(60) for client in self.clients]):
            raise RuntimeError(f"pgbench has failed for {self.name}: {codes}")
        lines = [line.split() for log in self.cluster.folder.glob("times.*") for line in log.read_text().splitlines()]
        times = sorted(int(line[4]) + int(line[5]) / 1e6 for line in lines)
        if int(self.cluster.sql("bench", "SELECT last_value - 1 FROM misses")) > len(times) / 50:
            raise RuntimeError(f"{self.name} has used up its jobs: choose fewer rounds or seconds")
        self.rates = [(bisect(times, last) - bisect(times, first)) / (last - first) for first, last in self.slices]
        count = max(1, bisect(times, until) - bisect(times, self.slices[0][0] - RAMP))
        self.cpu = (after - before) / count


def measure(case: Case, runs: list[Run], rounds: int, seconds: float) -> None:
    """Fill in the rates and costs of the runs."""
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda run: run.prepare(case), runs))
    with ExitStack() as cleanup:
        for run in runs:
            run.connect(case, cleanup)
        usages = [run.cluster.cpu_micros() for run in runs]
        for number in range(rounds):
            for run in runs[number % len(runs) :] + runs[: number % len(runs)]:
                run.slice(seconds)
        for run, before in zip(runs, usages, strict=True):
            run.finish(before)
