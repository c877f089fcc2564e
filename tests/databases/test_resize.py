"""Runs "Add, split or remove a database" of docs/guides/several-servers.md, and checks the bookings against the payments."""

import contextlib
import os
import re
import runpy
import subprocess
import sys
import textwrap
from pathlib import Path
from unittest import mock
from uuid import UUID

import psycopg
import pytest
from move import ROOT, Guide, cluster_sh, wait_for

PAGE = (ROOT / "docs/guides/several-servers.md").read_text().split("\n## Add, split or remove a database\n")[1]
BLOCKS = re.findall(r"^ *```\w[^\n]*\n(.*?)^ *```", PAGE.split("\n## ")[0], re.MULTILINE | re.DOTALL)
# This fails if a step is added to the page but not to the test.
ADD, OPEN_FLOWS, COPY, ERASE, CHECK, DRAIN, WORK_LEFT, MERGE, REPLAY = map(textwrap.dedent, BLOCKS)
OLD, NEW = ("db1", "shop0"), ("db2", "shop5")
TENANT = "00000000-0000-0000-0000-000000000002"
CUSTOMERS = ["ada", "bob", "mia", "zoe"]


class Shop(Guide):
    def __init__(self, folder):
        super().__init__(folder)
        self.run(self.create)
        (folder / "shop.py").write_text(self.program)
        self.names = runpy.run_path(str(folder / "shop.py"))
        self.paid = dict.fromkeys(CUSTOMERS, 0)
        self.sql(*OLD, "ALTER TABLE booking ADD at timestamptz DEFAULT clock_timestamp()")

    def shell(self, commands):
        """Returns what the commands have logged."""
        commands = re.sub(r"\bdb[12]\b", lambda host: str(self.folder / host[0]), commands)
        script = ["bash", "-euc", f'source "$0"; PATH=$bin:$PATH\n{commands}', ROOT / "scripts/cluster.sh"]
        result = subprocess.run(script, cwd=self.folder, capture_output=True, text=True, timeout=120, check=False)
        assert result.returncode == 0, result.stderr
        return result.stderr

    def check(self):
        """Returns the database, tenant and queue of what a split has left on the wrong side."""
        lines = self.shell(f"exec >&2\n{ERASE.splitlines()[0]}\n{CHECK}").splitlines()
        return {tuple(line.split("|")) for line in lines}

    def work_left(self, place):
        """Returns the tenant, kind and queue of what a removal would lose."""
        check = WORK_LEFT.replace("host=db2 dbname=shop5", "host={} dbname={}".format(*place))
        return {tuple(line.split("|")[:3]) for line in self.shell(f"exec >&2\n{check}").splitlines()}

    def open_flows(self):
        """Returns the tenant, queue and id of the flows for which a split must wait."""
        return [tuple(line.split("|")) for line in self.shell(f"exec >&2\n{OPEN_FLOWS}").splitlines()]

    def drain(self, place):
        return self.shell(DRAIN.replace("host=db2 dbname=shop5", "host={} dbname={}".format(*place)))

    def connect(self, place):
        return psycopg.connect(host=str(self.folder / place[0]), dbname=place[1], autocommit=True)

    def pay(self, place, customers):
        with self.connect(place) as connection:
            for customer in customers * 3:
                self.names["pay"](connection, customer, self.paid[customer])
                self.paid[customer] += 1

    def booked(self, place):
        return self.sql(*place, "SELECT customer, number FROM booking ORDER BY at, id")


@pytest.fixture
def shop(monkeypatch):
    for name in [name for name in os.environ if re.fullmatch("PG[A-Z]+", name)]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PGUSER", "postgres")
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{ROOT}/target/debug:{os.environ['PATH']}")
    with contextlib.ExitStack() as cleanup:
        folder = Path(cluster_sh("server mktemp -d"))
        cleanup.callback(cluster_sh, 'rm -rf "$1"', folder)
        for host in [folder / "db1", folder / "db2"]:
            cleanup.callback(cluster_sh, 'if is_up "$1"; then stop_cluster "$1" immediate; fi', host)
            cluster_sh(
                'private_folder "$1"; new_cluster "$1" unused; start_cluster "$1" listen_addresses= fsync=off', host
            )
        yield Shop(folder)


def leave_work_of_each_kind(shop):
    book = shop.names["book"]
    with shop.connect(OLD) as connection:
        flow = book.with_options(key="sue").open_flow(connection, "sue", 1)
        book.with_options(key="sue", flow=flow).enqueue(connection, "sue", 0)
        connection.execute("SELECT queen.seal_flow(%s)", [flow])
    shop.pay(OLD, CUSTOMERS)
    shop.drain(OLD)
    assert shop.sql(*OLD, "SELECT * FROM queen.flows WHERE ended_at IS NULL") == []
    shop.pay(OLD, CUSTOMERS)
    shop.sql(*OLD, "SELECT queen.schedule('reports', 'of zoe', '@yearly', '1', 'zoe')")
    for key in ["bob", "mia"]:
        pop = f"FROM queen.pop('payments', partition => '{key}')"
        shop.sql(*OLD, f"SELECT queen.nack(lease_id, transaction_id, 'away', status => 'dlq') {pop}")
    shop.sql(
        *OLD, "SELECT queen.schedule('reports', 'yearly', '@yearly', '1'), queen.push('new', '1', delay => '1 day')"
    )
    with shop.connect(OLD) as connection:
        book.enqueue(connection, "no key", 0)
        for key in ["amy", "tom"]:
            book.with_options(key=key, after=86400).enqueue(connection, key, 0)


def test_a_split_and_a_removal_keep_the_order_and_repeat_nothing(shop):
    leave_work_of_each_kind(shop)
    shop.shell(COPY)
    shop.shell(ERASE)
    assert shop.check() == set()
    for place, leaves in [(OLD, ">="), (NEW, "<")]:
        shop.sql(
            *place, f"DELETE FROM payment WHERE customer {leaves} 'm'; DELETE FROM booking WHERE customer {leaves} 'm'"
        )
    schedules = [shop.sql(*place, "SELECT name FROM queen.schedules") for place in [OLD, NEW]]
    assert schedules == [[("yearly",)], [("of zoe",)]]
    shop.pay(OLD, ["ada", "bob"])
    shop.pay(NEW, ["mia", "zoe"])
    for place in [OLD, NEW]:
        log = shop.drain(place)
        assert "has 1 blocked key" in log
        assert "the queue `payments` has 1 scheduled message" in log

    assert {what for _, what, _ in shop.work_left(NEW)} == {"unsettled", "scheduled", "schedules", "dead letters"}
    worker = DRAIN.replace("host=db2 dbname=shop5", "host=db1 dbname=shop0").replace("--until-empty", "&")
    shop.shell(f"{worker}trap 'kill $!' EXIT\n{REPLAY}")
    assert shop.sql(*OLD, "SELECT * FROM queen.blocked_keys") == []
    shop.sql(*NEW, "SELECT queen.dlq_move_all('payments')")
    for place in [OLD, NEW]:
        shop.sql(*place, """SELECT queen.run_jobs_now('{"queue": "payments", "state": "scheduled"}')""")
        assert "the worker ends, but" not in shop.drain(place)
        assert shop.sql(*place, "SELECT * FROM queen.verify()") == []
    shop.sql(*NEW, "SELECT queen.unschedule('reports', 'of zoe')")
    assert shop.work_left(NEW) == set()

    shop.shell(MERGE)
    shop.pay(OLD, CUSTOMERS)
    shop.drain(OLD)
    assert shop.sql(*OLD, "SELECT id FROM booking GROUP BY id HAVING count(*) > 1") == []
    booked = {}
    for customer, number in shop.booked(OLD):
        booked.setdefault(customer, []).append(number)
    others = {"no key": [0], "amy": [0], "tom": [0], "sue": [0, 1]}
    assert booked == {customer: list(range(paid)) for customer, paid in shop.paid.items()} | others


def test_the_checks_of_a_split_find_an_unfinished_flow_and_the_keys_of_another_tenant(shop):
    book = shop.names["book"]
    as_tenant = {"PGOPTIONS": f"-c queen.tenant={TENANT}"}
    with mock.patch.dict(os.environ, as_tenant), shop.connect(OLD) as connection:
        flow = book.with_options(key="sue").open_flow(connection, "sue", 1)
        book.with_options(key="sue", flow=flow).enqueue(connection, "sue", 0)
        connection.execute("SELECT queen.seal_flow(%s)", [flow])
    shop.drain(OLD)
    assert shop.sql(*OLD, "SELECT * FROM queen.flows") == []
    assert shop.open_flows() == [(TENANT, "payments", str(flow))]
    with mock.patch.dict(os.environ, as_tenant):
        shop.drain(OLD)
        shop.pay(OLD, ["bob", "zoe"])
        # Each of these queues has only one kind of work.
        shop.sql(*OLD, "SELECT queen.push('delayed', '1', 'tom', delay => '1 day')")
        shop.sql(*OLD, "SELECT queen.schedule('reports', 'of amy', '@yearly', '1', 'amy')")
    assert shop.open_flows() == []
    left = [("unsettled", "payments"), ("scheduled", "delayed"), ("schedules", "reports")]
    assert shop.work_left(OLD) == {(TENANT, what, queue) for what, queue in left}
    shop.pay(OLD, ["ada", "mia"])

    shop.shell(COPY)
    shop.shell(ERASE)
    left = [("shop0", "payments"), ("shop0", "delayed"), ("shop5", "payments"), ("shop5", "reports")]
    assert shop.check() == {(database, TENANT, queue) for database, queue in left}
    with mock.patch.dict(os.environ, as_tenant):
        shop.shell(ERASE)
    assert shop.check() == set()

    shop.sql(*OLD, "DELETE FROM booking WHERE customer >= 'm'")
    for place, customers, earlier in [(OLD, ["ada", "bob"], []), (NEW, ["mia", "zoe"], [("sue", 0), ("sue", 1)])]:
        shop.drain(place)
        with mock.patch.dict(os.environ, as_tenant):
            shop.drain(place)
        paid = sorted([*earlier, *((customer, number) for customer in customers for number in range(3))])
        assert sorted(shop.booked(place), key=lambda booking: booking[0]) == paid


@pytest.mark.parametrize("fate", ["completed", "replayed", "discarded"])
def test_a_split_waits_for_a_last_job_that_can_still_read_its_members(shop, fate):
    book = shop.names["book"]
    with shop.connect(OLD) as connection:
        flow = book.with_options(key="ada").with_flow_options(keep_members=True).open_flow(connection, "ada", 0)
        book.with_options(key="zoe", flow=flow).enqueue(connection, "zoe", 0)
        connection.execute("SELECT queen.seal_flow(%s)", [flow])
    shop.sql(*OLD, "SELECT queen.ack_lease(lease_id) FROM queen.pop('payments', partition => 'zoe')")
    finished = "SELECT state = 'finished' FROM queen.maintain(), queen.flows"
    wait_for("the flow has finished", lambda: shop.sql(*OLD, finished) == [(True,)])
    waiting = shop.open_flows()
    assert [line[1:] for line in waiting] == [("payments", str(flow))]
    if fate != "completed":
        pop = "FROM queen.pop('payments', partition => 'ada')"
        shop.sql(*OLD, f"SELECT queen.nack(lease_id, transaction_id, 'away', status => 'dlq') {pop}")
        assert shop.open_flows() == waiting
    if fate == "replayed":
        shop.sql(*OLD, "SELECT queen.dlq_move_all('payments')")
        assert shop.open_flows() == waiting
    if fate == "discarded":
        shop.sql(*OLD, """SELECT queen.dlq_discard(cause => 'test', note => 'no', filter => '{"queue": "payments"}')""")
    shop.drain(OLD)
    assert shop.open_flows() == []


@pytest.mark.parametrize("conflict", ["payment VALUES ('zoe', 2)", "booking (customer, number) VALUES ('zoe', 2)"])
def test_a_removal_can_repeat_a_copy_that_has_failed(shop, conflict):
    shop.shell(COPY)
    shop.pay(NEW, ["zoe"])
    shop.drain(NEW)
    shop.sql(*OLD, f"ALTER TABLE booking ADD UNIQUE (customer, number); INSERT INTO {conflict}")
    # A user's shell goes on after an error.
    assert "duplicate key" in shop.shell(f"set +e\n{MERGE}test $? != 0")
    rows = "SELECT number FROM payment UNION ALL SELECT number FROM booking"
    assert shop.sql(*OLD, rows) == [(2,)]
    shop.sql(*OLD, f"DELETE FROM {conflict.split()[0]}")
    shop.shell(MERGE)
    assert sorted(shop.sql(*OLD, rows)) == [(0,), (0,), (1,), (1,), (2,), (2,)]


def test_a_removal_finds_the_run_of_a_schedule_that_came_after_the_workers(shop):
    shop.sql(*OLD, "SELECT queen.schedule('reports', 'yearly', '@yearly', '1')")
    shop.sql(*OLD, "SELECT queen.run_schedule('reports', 'yearly')")
    shop.sql(*OLD, "SELECT queen.unschedule('reports', 'yearly')")
    assert [(what, queue) for _, what, queue in shop.work_left(OLD)] == [("unsettled", "reports")]


def test_a_split_copies_the_logins_with_their_memberships_and_tenants(shop):
    shop.sql(*OLD, f"CREATE ROLE shop LOGIN IN ROLE queen_service; ALTER ROLE shop SET queen.tenant = '{TENANT}'")
    shop.shell(COPY)
    with mock.patch.dict(os.environ, {"PGUSER": "shop"}):
        login = shop.sql(*NEW, "SELECT pg_has_role('queen_service', 'member'), queen.current_tenant()")
    assert login == [(True, UUID(TENANT))]


def test_a_split_erases_a_discarded_dead_letter_that_has_outlived_its_partition(shop):
    shop.sql(*OLD, "SELECT queen.push('old', '1', 'tom')")
    shop.sql(*OLD, "SELECT queen.nack(lease_id, transaction_id, 'away', status => 'dlq') FROM queen.pop('old')")
    shop.sql(*OLD, """SELECT queen.dlq_discard(cause => 'test', note => 'not needed', filter => '{"queue": "old"}')""")
    # Housekeeping would take its time to remove the messages and the idle partition.
    for table in ["segment", "partition"]:
        shop.sql(*OLD, f"DELETE FROM queen.{table}")
    shop.shell(COPY)
    assert [(database, queue) for database, _, queue in shop.check()] == [("shop0", "old")]
    shop.shell(ERASE)
    assert shop.check() == set()


def test_the_check_of_a_split_finds_the_schedules_that_workers_declare_again(shop):
    schedules = """
@job("reports")
def report() -> None: ...
report.add_cron("of all", "@yearly")
report.with_options(key="zoe").add_cron("of zoe", "@yearly")
"""
    (shop.folder / "shop.py").write_text(shop.program + schedules)
    shop.drain(OLD)
    assert [(what, queue) for _, what, queue in shop.work_left(OLD)] == [("schedules", "reports")]
    shop.shell(COPY)
    shop.shell(ERASE)
    assert shop.check() == set()
    for place in [OLD, NEW]:
        shop.drain(place)
    assert {(database, queue) for database, _, queue in shop.check()} == {("shop0", "reports"), ("shop5", "reports")}


def test_an_added_database_has_the_queues_of_the_others(shop):
    shop.drain(OLD)
    shop.shell(ADD)
    setup = "SELECT queue, options FROM queen.queues ORDER BY queue"
    assert shop.sql("db2", "shop4", setup) == shop.sql(*OLD, setup) != []
    blocks = "SELECT queen.configure_group('payments', NULL) -> 'blockOnDeadLetter'"
    assert shop.sql("db2", "shop4", blocks) == [(True,)]
    shop.pay(("db2", "shop4"), ["zoe"])
    shop.drain(("db2", "shop4"))
    assert shop.sql("db2", "shop4", "SELECT number FROM booking ORDER BY id") == [(0,), (1,), (2,)]
