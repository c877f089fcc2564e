"""Starts and stops the services for `story.py` and `incident.py`, and watches their database."""

import os
import secrets
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, LiteralString
from urllib.parse import quote, urlencode

import psycopg
from psycopg import sql
from psycopg.conninfo import conninfo_to_dict

STALL_SECONDS = 400


class Services:
    """The database, and the processes of the services. All use the tables of one schema."""

    def __init__(self, schema: str) -> None:
        os.environ["PGOPTIONS"] = f"-c search_path={schema}"
        self.db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def create_login(self, name: str) -> str:
        """Give a service a login with a new password, and return its URL. It may do nothing until it gets grants."""
        login, password = sql.Identifier(name), secrets.token_hex()
        if not self.value("SELECT to_regrole(%s)", name):
            self.db.execute(sql.SQL("CREATE ROLE {} LOGIN IN ROLE queen_service").format(login))
        self.db.execute(sql.SQL("ALTER ROLE {} PASSWORD {}").format(login, password))
        given = conninfo_to_dict(os.environ["DATABASE_URL"])
        server = {key: value for key, value in given.items() if key not in ("user", "password", "dbname")}
        return f"postgresql://{name}:{password}@/{quote(self.db.info.dbname)}?{urlencode(server, quote_via=quote)}"

    def spawn(self, name: str, command: list[str], **environment: str) -> None:
        """Start a process that logs to the file NAME.log."""
        with open(f"{name}.log", "a" if name in self.processes else "w") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | environment)

    def kill(self, name: str) -> None:
        """End a process with SIGKILL."""
        self.processes[name].kill()
        self.processes[name].wait()

    def stop(self) -> None:
        """Shut all processes down gracefully."""
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait()

    def run_plan(self, plan: str) -> None:
        """Start a replay plan, and wait until it stops. This also works without queen's background worker."""
        self.db.execute("SELECT queen.dlq_run(%s)", [plan])
        self.wait_until(
            "SELECT queen.dlq_plan_status(%s) ->> 'state' <> 'running'", plan, doing="CALL queen.run_replays()"
        )

    def value(self, query: LiteralString, *arguments: object) -> Any:
        """Return the only value of a query."""
        return self.db.execute(query, arguments).fetchall()[0][0]

    def wait_until(self, query: LiteralString, *arguments: object, doing: LiteralString | None = None) -> None:
        """Repeat a query until it is true, and the statement `doing` in between."""
        began = time.monotonic()
        while not self.value(query, *arguments):
            for name, process in self.processes.items():
                if process.poll() is not None:
                    sys.exit(f"{name} has ended:\n{Path(f'{name}.log').read_text()}")
            waited = time.monotonic() - began
            if waited > STALL_SECONDS:
                sys.exit(f"this has not become true: {query}")
            if doing:
                self.db.execute(doing)
            time.sleep(0.1 if waited < 5 else 0.3)

    def check(self, what: str, expected: object, query: LiteralString, *arguments: object) -> None:
        """Print the value of a query, and end the program if it is wrong."""
        print(f"{what}: {(found := self.value(query, *arguments))}")
        if found != expected:
            sys.exit(f"expected {expected}")
