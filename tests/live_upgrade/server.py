"""A private copy of PostgreSQL, whose files of queen can be replaced."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import quote

import psycopg
from builds import ROOT, Build, postgres_folder

PORT = 6710
OWNER = "postgres" if os.geteuid() == 0 else None


class Server:
    """Listens only on a socket in its folder."""

    def __init__(self, folder: Path) -> None:
        """Copy PostgreSQL without queen, and create a cluster. PostgreSQL finds its files relative to its programs."""
        self.folder = folder
        self.programs = folder / postgres_folder("bindir")
        without = shutil.ignore_patterns("queen*", "bitcode")
        for part in map(postgres_folder, ("bindir", "pkglibdir", "sharedir")):
            shutil.copytree("/" / part, folder / part, ignore=without, dirs_exist_ok=True)
        if OWNER:
            shutil.chown(folder, OWNER)
        self.run("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")

    def install(self, build: Build) -> None:
        """Replace queen's files as a package manager does, so that a running server keeps its library."""
        for part in (postgres_folder("pkglibdir"), postgres_folder("sharedir") / "extension"):
            for old in (self.folder / part).glob("queen*"):
                old.unlink()
            for new in (build.destdir / part).glob("queen*"):
                shutil.copy(new, self.folder / part)

    def run(self, program: str, *arguments: str) -> None:
        command = [self.programs / program, *arguments]
        subprocess.run(command, cwd=self.folder, user=OWNER, check=True, stdout=subprocess.DEVNULL)

    def control(self, verb: str) -> None:
        """Start, restart or stop the server."""
        options = f"-p {PORT} -k {self.folder} -c listen_addresses= -c shared_preload_libraries=queen"
        self.run("pg_ctl", verb, "-w", "-D", "data", "-l", "log", "-o", f"{options} -c max_connections=200")

    def stop(self) -> None:
        if (self.folder / "data/postmaster.pid").exists():
            self.control("stop")

    def update_databases(self) -> None:
        """Run the program that the packages have as `queen-update-databases`."""
        command = [ROOT / "scripts/update-databases.sh", "-h", self.folder, "-p", str(PORT), "-U", "postgres"]
        subprocess.run(command, env=os.environ | {"PSQL": str(self.programs / "psql")}, check=True)

    def url(self, database: str, login: str = "postgres") -> str:
        return f"postgresql://{login}@{quote(str(self.folder), safe='')}:{PORT}/{database}"

    def sql(self, database: str, statement: str, values: dict[str, Any] | None = None) -> list[tuple[Any, ...]]:
        """Run a statement in a new session of a superuser."""
        with psycopg.connect(self.url(database), autocommit=True) as connection:
            cursor = connection.execute(statement, values)
            return cursor.fetchall() if cursor.description else []
