"""An application's tests run without the extension, and leave no jobs behind with it. Real databases get neither."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from uuid import uuid4

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from conftest import URL, value
from test_examples import Project, copy_example

SETTINGS = "config/settings.py"
STOPPED = "cannot create the extension queen"


@pytest.fixture
def shop(database: psycopg.Connection, tmp_path: Path) -> Iterator[Project]:
    """Return the Django project. Its real database is empty, and has the name of a test database and of its owner."""
    name = f"test_{uuid4().hex}"
    database.execute(f"CREATE ROLE {name} LOGIN CREATEDB PASSWORD 'secret'")
    database.execute(f"CREATE DATABASE {name} OWNER {name} TEMPLATE template0")
    environment = {**os.environ, "DATABASE_URL": make_conninfo(URL, dbname=name, user=name, password="secret")}
    with psycopg.connect(URL, dbname=name, autocommit=True) as connection:
        project = Project(copy_example("django", tmp_path), environment, connection)
        project.append(SETTINGS, "DATABASES['default']['TEST'] = {'TEMPLATE': 'template0'}")
        yield project
    for [owned] in database.execute("SELECT datname FROM pg_database WHERE datname ~ %s", [name]):
        database.execute(f"DROP DATABASE {owned} WITH (FORCE)")
    database.execute(f"DROP ROLE {name}")


@pytest.fixture
def plain_server(database: psycopg.Connection) -> Iterator[str]:
    """Return the URL of a server without queen's files. PostgreSQL finds its folders relative to its program."""
    paths = dict(database.execute("SELECT name, setting FROM pg_config").fetchall())
    with tempfile.TemporaryDirectory(dir="/tmp") as root:
        programs = root + paths["BINDIR"]
        shutil.copytree(paths["BINDIR"], programs)
        for folder in (paths["SHAREDIR"], paths["PKGLIBDIR"]):
            ignore = shutil.ignore_patterns("queen*", "bitcode", "man")
            shutil.copytree(folder, root + folder, ignore=ignore, copy_function=os.symlink, dirs_exist_ok=True)
        if user := "nobody" if os.geteuid() == 0 else None:
            shutil.chown(root, user)
        run = partial(subprocess.run, user=user, cwd=root, check=True, timeout=120)
        run([f"{programs}/initdb", "--no-sync", "--no-locale", "-EUTF8", "-Upostgres", "data"])
        run([f"{programs}/pg_ctl", "start", "-Ddata", "-llog", "-o", f"-F -h '' -p 5432 -k {root}"])
        yield f"postgresql://postgres@/postgres?host={root}&port=5432"
        run([f"{programs}/pg_ctl", "stop", "-Ddata", "-mimmediate"])


def check_that_only_a_real_backend_needs_queen(shop: Project, cause: str) -> None:
    output = shop.run("manage.py", "test")
    assert all(part in output for part in ("Ran 2 tests", cause, "run: CREATE EXTENSION queen")), output
    assert STOPPED in shop.run("manage.py", "migrate", status=1)
    shop.append(SETTINGS, "del TASKS")
    assert "cannot store jobs" in shop.run("manage.py", "migrate")


def test_tests_run_without_the_right_to_create_the_extension(shop: Project) -> None:
    check_that_only_a_real_backend_needs_queen(shop, "permission denied")
    shop.append(SETTINGS, "TASKS = {'default': {'BACKEND': 'queen_jobs.django.Backend'}}")
    assert "Add queen to this database: CREATE EXTENSION queen" in shop.run("manage.py", "queen_worker", status=1)


def test_tests_run_without_the_files_of_the_extension(shop: Project, plain_server: str) -> None:
    shop.environment["DATABASE_URL"] = plain_server
    check_that_only_a_real_backend_needs_queen(shop, "is not available")


def test_tests_run_without_the_files_in_the_fastapi_project(
    database: psycopg.Connection, plain_server: str, tmp_path: Path
) -> None:
    fastapi = Project(copy_example("fastapi", tmp_path), {**os.environ, "DATABASE_URL": plain_server}, database)
    assert "is not available" in fastapi.run("-m", "alembic", "upgrade", "head", status=1)
    fastapi.environment["TEST_WITHOUT_QUEEN"] = "1"
    fastapi.run("-m", "alembic", "upgrade", "head")
    fastapi.run("-m", "pytest")


def test_other_errors_of_the_migration_stop_tests(shop: Project) -> None:
    shop.database.execute(f"ALTER ROLE {shop.database.info.dbname} SUPERUSER")
    shop.append(SETTINGS, "DATABASES['default']['TEST']['CHARSET'] = 'SQL_ASCII'")
    assert f"{STOPPED}: queen needs a database with encoding UTF8" in shop.run("manage.py", "test", status=1)


SETUP = """
SELECT queen.configure('default', '{"leaseTime": 77}');
SELECT queen.grant('push', 'default', 'queen_service');
SELECT queen.schedule('default', 'rare', '0 0 29 2 *', '{}'), queen.schedule('other', 'rare', '0 0 29 2 *', '{}');
"""

TRANSACTIONAL_TESTS = """
from django.db import connection
from django.test import TransactionTestCase
from queen_jobs.django import with_options
from shop.tasks import remind

def value(sql):
    with connection.cursor() as cursor:
        cursor.execute("SELECT " + sql)
        return cursor.fetchone()[0]

class Plain(TransactionTestCase):
    def test_first(self):
        with_options(remind, unique_per_job="ada").enqueue("ada")
        self.assertEqual(value("count(*) FROM queen.pop('default')"), 1)
        self.assertEqual(value("status FROM queen.push('default', '{}', transaction_id => '7')"), "queued")
        value("queen.push('later', '{}', delay => '1 day'), queen.open_flow('last', '{}'), queen.push('bad', '{}')")
        value("queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('bad')")
        self.assertEqual(value("count(*) FROM queen.messages('default')"), 2)
        self.assertEqual(value("count(*) FROM queen.dlq('bad')"), 1)
        self.assertEqual(value("count(*) FROM queen.timers WHERE queue = 'later'"), 1)
        self.assertEqual(value("count(*) FROM queen.flows WHERE state <> 'cancelled'"), 1)

    test_second = test_first

class Serialized(Plain):
    serialized_rollback = True

class FewApps(Plain):
    available_apps = ["shop"]
"""


def test_a_transactional_test_leaves_the_setup_but_no_jobs(shop: Project) -> None:
    name = shop.database.info.dbname
    shop.database.execute("CREATE EXTENSION queen")
    shop.database.execute(f"{SETUP} GRANT queen_admin TO {name}")
    shop.append(SETTINGS, f"DATABASES['default']['TEST'] = {{'NAME': '{name}'}}")
    shop.append("transactional.py", TRANSACTIONAL_TESTS)
    output = shop.run("manage.py", "test", "--keepdb", "transactional")
    assert "Ran 6 tests" in output
    assert "stay for the next" not in output
    assert value(shop.database, "SELECT sum(messages) FROM queen.queues") == 0
    assert value(shop.database, "SELECT queen.configure('default') -> 'leaseTime'") == 77
    assert value(shop.database, "SELECT count(*) FROM queen.grants") == 1
    assert value(shop.database, "SELECT count(*) FROM queen.schedules") == 2

    # Outside of a test runner, the same database is a real one.
    shop.database.execute("SELECT queen.push('default', '{}')")
    shop.shell("from django.core.management import call_command as c; c('flush', interactive=False); c('migrate')")
    assert value(shop.database, "SELECT sum(messages) FROM queen.queues") == 1

    shop.database.execute(f"REVOKE queen_admin FROM {name}")
    shop.append("transactional.py", "class Idle(TransactionTestCase):\n    def test(self): pass")
    assert "stay for the next: permission denied" in shop.run("manage.py", "test", "--keepdb", "transactional.Idle")


NAMES = """
from django.db import connection
from django.test.utils import setup_test_environment
from queen_jobs.django._test_databases import is_test_database
setup_test_environment()
for name in ["test_shop", "ci", "ci_2", "shop", "ci_live", None]:
    connection.settings_dict.update(NAME=name, TEST={"NAME": "ci"})
    if is_test_database(connection):
        print(name)
"""


def test_a_real_database_stays_one_in_a_test_runner(shop: Project) -> None:
    assert shop.shell(NAMES).split() == ["test_shop", "ci", "ci_2"]
