"""`make` finds the machine's PostgreSQL, and stops at once where queen cannot be built."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def debian(version):
    return f"usr/lib/postgresql/{version}/bin"


class Machine:
    def __init__(self, root):
        self.root = root
        (root / "bin").mkdir()
        for name in ["awk", "bash", "cat", "grep", "make", "sed"]:
            (root / "bin" / name).symlink_to(shutil.which(name))
        self.write("bin/uname", "echo Linux")

    def write(self, name, body):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.root / name).chmod(0o755)

    def client(self, folder, version):
        self.write(
            f"{folder}/pg_config",
            f"case $1 in --version) echo PostgreSQL {version}.2 ;; *) echo {self.root / folder} ;; esac",
        )

    def server(self, folder, version):
        self.client(folder, version)
        self.write(f"{folder}/postgres", "")

    def make(self, *arguments, **variables):
        variables |= {"PATH": f"{self.root}/bin:{self.root}/own/bin", "SYSTEM_ROOT": str(self.root)}
        command = ["make", "--silent", *arguments]
        return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=60, check=False)

    def choice(self):
        said = self.make("platform").stderr
        return said.removeprefix(f"using the PostgreSQL of {self.root}/").split("/pg_config; ")[0]


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize(
    ("servers", "chosen"),
    [
        ({debian(15): 15, debian(18): 18, "own/bin": 17}, debian(15)),
        ({debian(14): 14, debian(16): 16, debian(17): 17, debian(19): 19}, debian(17)),
        ({"usr/pgsql-16/bin": 16}, "usr/pgsql-16/bin"),
        ({debian(14): 14, "own/bin": 18}, "own/bin"),
        ({"own/bin": 14}, debian(15)),
    ],
)
def test_make_takes_15_and_otherwise_a_supported_server_and_says_which(machine, servers, chosen):
    machine.client(debian(15), 15)
    for folder, version in servers.items():
        machine.server(folder, version)
    assert machine.choice() == chosen


@pytest.mark.parametrize(
    ("codename", "offered", "chosen"),
    [("bookworm", [], 15), ("trixie", [], 17), ("noble", [], 16), ("other", [16], 16), ("trixie", [17, 15, 18], 15)],
)
def test_without_a_server_make_takes_one_that_apt_can_install(machine, codename, offered, chosen):
    machine.client("own/bin", 18)
    machine.write("etc/os-release", f"VERSION_CODENAME={codename}")
    machine.write("bin/apt-cache", "\n".join(f"echo postgresql-server-dev-{version}" for version in offered))
    assert machine.choice() == debian(chosen)


def test_pg_config_can_be_a_name_on_the_path(machine):
    machine.server(debian(15), 15)
    machine.server("own/bin", 17)
    for result in [
        machine.make("help", "platform", "PG_CONFIG=pg_config"),
        machine.make("help", PG_CONFIG="pg_config"),
    ]:
        assert (f"(now: {machine.root}/own/bin/pg_config)" in result.stdout, result.stderr) == (True, "")
    machine.write("bin/pg_config", f'exec {machine.root / debian(15)}/pg_config "$@"')
    assert f"(now: {machine.root / debian(15)}/pg_config)" in machine.make("help", "PG_CONFIG=pg_config").stdout


def test_an_unsupported_version_is_refused(machine):
    machine.server("own/bin", 14)
    result = machine.make("install", "PG_CONFIG=pg_config")
    assert (result.returncode, "needs PostgreSQL 15 to 18" in result.stderr) == (2, True)


@pytest.mark.parametrize("target", ["up", "demo", "install", "package", "test", "test-all"])
def test_on_macos_make_names_the_dockerfile(machine, target):
    machine.write("bin/uname", "echo Darwin")
    result = machine.make(target)
    assert (result.returncode, "docker/official.Dockerfile" in result.stderr) == (2, True)
