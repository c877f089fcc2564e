"""`make` installs missing packages, but replaces no file of a running PostgreSQL."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
# The script finds only these programs, so curl is missing. It is not root, and this sudo runs nothing but apt-get.
REAL_PROGRAMS = ["awk", "cat", "env", "mktemp", "rm", "sed"]
STAND_INS = {
    "cargo": "",
    "cc": "",
    "make": "",
    "initdb": "",
    "psql": "",
    "pg_config": 'echo "$PATH"',
    "id": "echo 1000",
    "sudo": 'case $1 in env) exec "$@" ;; tee) cat ;; esac',
    "apt-get": """case " $* " in
        *" --simulate "*) cat plan ;;
        *" install "*) echo "NEEDRESTART_SUSPEND=$NEEDRESTART_SUSPEND $*" >installed ;;
        esac""",
}
SOURCE = "Debian-Security:12/oldstable-security [amd64]"
NEW_SERVER = f"Inst postgresql-15 (15.20-0+deb12u1 {SOURCE})"
NEWER_SERVER = f"Inst postgresql-15 [15.18-0+deb12u1] (15.20-0+deb12u1 {SOURCE})"


def cluster(version, status):
    return {"pg_lsclusters": f"echo '{version} main 5432 {status} postgres /var/lib/postgresql/{version}/main log'"}


def process(command):
    return {"ps": f"echo /sbin/init; echo '{command}'"}


def run(folder, plan, programs):
    for name in REAL_PROGRAMS:
        (folder / name).symlink_to(shutil.which(name))
    for name, body in (STAND_INS | programs).items():
        (folder / name).write_text(f"#!/bin/sh\n{body}\n")
        (folder / name).chmod(0o755)
    (folder / "postgres.h").touch()
    (folder / "plan").write_text(f"Inst curl (7.88.1-10 {SOURCE})\n{plan}\nConf curl (7.88.1-10 {SOURCE})\n")
    variables = {"PATH": str(folder), "PG_CONFIG": str(folder / "pg_config")}
    script = ROOT / "scripts/prerequisites.sh"
    return subprocess.run([script], cwd=folder, env=variables, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize(
    ("plan", "programs"),
    [
        (NEWER_SERVER, cluster(15, "online")),
        (NEWER_SERVER, cluster(15, "online,recovery,patroni")),
        (NEWER_SERVER, cluster(15, "down") | process("/usr/lib/postgresql/15/bin/postgres -D /srv/data")),
        (f"Inst postgresql-15-repack [2.10.0-8] (2.10.0-8+b1 {SOURCE}) []", cluster(15, "online")),
        ("Remv postgresql-15:amd64 [15.18-0+deb12u1]", cluster(15, "online")),
    ],
)
def test_nothing_is_installed_if_that_would_replace_files_of_a_running_server(tmp_path, plan, programs):
    result = run(tmp_path, plan, programs)
    assert not (tmp_path / "installed").exists()
    assert result.returncode == 1
    for part in [plan.split()[1], "apt-get install --no-install-recommends curl", "restarts PostgreSQL"]:
        assert part in result.stderr


@pytest.mark.parametrize(
    ("plan", "programs"),
    [
        (NEW_SERVER, {}),
        (NEWER_SERVER, cluster(15, "down") | process("/usr/lib/postgresql/15/bin/psql")),
        (NEWER_SERVER, cluster(16, "online")),
        (f"Inst postgresql-15-repack (2.10.0-8+b1 {SOURCE}) [libpq-dev:amd64 ]", cluster(15, "online")),
        (f"Inst postgresql-client-15 [15.18-0+deb12u1] (15.20-0+deb12u1 {SOURCE})", cluster(15, "online")),
    ],
)
def test_packages_that_leave_running_servers_alone_are_installed_without_a_restart(tmp_path, plan, programs):
    result = run(tmp_path, plan, programs)
    assert result.returncode == 0, result.stderr
    assert {"curl", "--no-upgrade", "NEEDRESTART_SUSPEND=1"} <= set((tmp_path / "installed").read_text().split())


def test_nothing_is_installed_if_the_simulation_fails(tmp_path):
    apt = 'case " $* " in *" --simulate "*) echo "E: Unmet dependencies" >&2; exit 100 ;; esac\n' + STAND_INS["apt-get"]
    result = run(tmp_path, "", {"apt-get": apt})
    assert not (tmp_path / "installed").exists()
    assert (result.returncode, "Unmet dependencies" in result.stderr) == (1, True)
