"""A coordinator and its nodes, with the blocks of docs/guides/citus.md. Each host is a folder with a socket."""

import contextlib
import os
import re
import runpy
import subprocess
import sys
import textwrap
from pathlib import Path

import psycopg

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT))
from tests.databases.move import cluster_sh, stop  # noqa: E402

GUIDE = (ROOT / "docs/guides/citus.md").read_text()
BLOCKS = [textwrap.dedent(code) for code in re.findall(r"^ *```\w[^\n]*\n(.*?)^ *```", GUIDE, re.MULTILINE | re.DOTALL)]
SETTINGS = ["listen_addresses=", "shared_preload_libraries=citus,queen", "wal_level=logical", "max_connections=300"]


def block(text):
    return next(code for code in BLOCKS if text in code)


class Citus:
    def __init__(self, cleanup, nodes, *settings):
        for name in [name for name in os.environ if re.fullmatch("PG[A-Z]+", name)]:
            del os.environ[name]
        self.cleanup, self.settings = cleanup, [*SETTINGS, *settings]
        self.folder = Path(cluster_sh("server mktemp -d"))
        cleanup.callback(cluster_sh, 'rm -rf "$1"', self.folder)
        self.nodes = [f"node{n + 1}" for n in range(nodes)]
        for host in ["coordinator", *self.nodes]:
            self.create(host)
        self.sql(f"SELECT citus_set_coordinator_host('{self.folder}/coordinator', 5432)")
        for node in self.nodes:
            self.sql(f"SELECT citus_add_node('{self.folder / node}', 5432)")
        self.psql(block("CREATE EXTENSION queen"))
        self.psql(block("CREATE SCHEMA queen_citus"))
        self.psql(block("create_distributed_table"))

    def create(self, host):
        folder = self.folder / host
        cluster_sh('private_folder "$1"; new_cluster "$1" unused', folder)
        self.cleanup.callback(cluster_sh, 'if is_up "$1"; then stop_cluster "$1" immediate; fi', folder)
        self.start(host)
        with psycopg.connect(host=str(folder), user="postgres", autocommit=True) as connection:
            connection.execute("CREATE DATABASE shop")
        self.sql("CREATE EXTENSION citus", host)

    def start(self, host):
        cluster_sh(
            'start_cluster "$@"', self.folder / host, f"citus.local_hostname={self.folder / host}", *self.settings
        )

    def crash(self, host):
        cluster_sh('stop_cluster "$1" immediate', self.folder / host)
        self.start(host)

    def url(self, host="coordinator", user="shop"):
        return f"host={self.folder / host} dbname=shop user={user}"

    def sql(self, statement, host="coordinator"):
        with psycopg.connect(self.url(host, "postgres"), autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def with_hosts(self, code):
        return re.sub(r"\bnode\d\b", lambda host: str(self.folder / host[0]), code)

    def psql(self, code):
        """Runs a block on the coordinator, and returns its lines."""
        psql = '"$bin/psql" -XqAt -v ON_ERROR_STOP=1 "$1" <<<"$2"'
        lines = cluster_sh(psql, self.url(user="postgres"), self.with_hosts(code)).splitlines()
        assert not any("|f|" in line for line in lines), lines
        return lines

    def load(self, program):
        """Saves the program for workers, and returns its names."""
        (self.folder / "shop.py").write_text(program)
        return runpy.run_path(str(self.folder / "shop.py"))

    def shell(self, code, **variables):
        """Starts a block, whose last command becomes the process."""
        *first, last = self.with_hosts(code).splitlines()
        script = "\n".join([*first, last.replace("python", "exec env python", 1) if first else last])
        variables["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        with (self.folder / "workers.log").open("a") as log:
            process = subprocess.Popen(
                ["bash", "-euc", script], cwd=self.folder, env=os.environ | variables, stderr=log
            )
        self.cleanup.callback(stop, process)
        return process

    def start_worker(self, host):
        return self.shell(block("host=$node"), node=str(self.folder / host))

    def has_work(self, hosts):
        return any(self.sql("SELECT queen.has_work('payments')", host) == [(True,)] for host in hosts)


@contextlib.contextmanager
def citus(nodes, *settings):
    with contextlib.ExitStack() as cleanup:
        cluster = Citus(cleanup, nodes, *settings)
        try:
            yield cluster
        except BaseException:
            subprocess.run(["tail", "-n", "8", *cluster.folder.glob("**/*log")], check=False)
            raise
