"""A connection with the calls that the other modules share."""

import time
from contextlib import contextmanager
from typing import Any

import psycopg
from comparison import expect
from psycopg.rows import dict_row
from psycopg.types.json import Jsonb

TEST_KEY = "fixture:" + "0123456789abcdef" * 4
OTHER_TENANT = "00000000-0000-0000-0000-0000000000b2"
THIRD_TENANT = "00000000-0000-0000-0000-0000000000c3"
JOBS_TENANT = "00000000-0000-0000-0000-0000000000d4"
WEEK = 7 * 24 * 3600
ONCE = "0190aaaa-0000-7000-8000-00000000000f"


class Database:
    def __init__(self, dsn):
        self.dsn = dsn
        self.connect()

    def connect(self):
        self.connection = psycopg.connect(self.dsn, autocommit=True, row_factory=dict_row, prepare_threshold=None)
        self.connection.execute("SET timezone = 'UTC'; SET statement_timeout = '60s'; SET search_path = pg_catalog")
        self.connection.execute(f"SET queen.encryption_keys = '{TEST_KEY}'")

    @contextmanager
    def as_tenant(self, tenant):
        """Makes the calls of the block as this tenant. None is the default one."""
        self.rows(f"SET queen.tenant = '{tenant}'" if tenant else "RESET queen.tenant")
        try:
            yield
        finally:
            if not self.connection.closed:
                self.rows("RESET queen.tenant")

    def rows(self, sql, *values):
        cursor = self.connection.execute(sql, values or None)
        return cursor.fetchall() if cursor.description else []

    def one(self, sql, *values):
        rows = self.rows(sql, *values)
        return next(iter(rows[0].values())) if rows else None

    def configure(self, queue, **options):
        options = {"dedupWindowSeconds": 2_000_000_000, "retryBackoff": "none", **options}
        self.rows("SELECT queen.configure(%s, %s)", queue, Jsonb(options))

    def push(self, queue, partition, name, payload, headers=None):
        return self.rows(
            "SELECT * FROM queen.push(%s, %s, partition => %s, transaction_id => %s, headers => %s)",
            queue,
            Jsonb(payload),
            partition,
            name,
            Jsonb(headers) if headers else None,
        )[0]

    def pop(self, queue, group, batch=1, partition=None, partitions=1, mode="all", conflation=None):
        return self.rows(
            "SELECT * FROM queen.pop(%s, %s, %s::int, %s, %s::int, %s::int, subscription_mode => %s, conflation => %s)",
            queue,
            group,
            batch,
            partition,
            partitions,
            WEEK,
            mode,
            conflation,
        )

    def complete(self, messages):
        return self.one("SELECT queen.ack_lease(%s)", messages[0]["lease_id"])

    def drain(self, queue: str, group: str, partition: str | None = None) -> list[dict[str, Any]]:
        """Pops and completes all that is due, and returns it."""
        got: list[dict[str, Any]] = []
        for _ in range(200):
            messages = self.pop(queue, group, 7, partition)
            if not messages:
                break
            got += messages
            expect(len(messages), self.complete(messages))
        return got

    def maintain(self) -> None:
        """Runs a round of housekeeping. A call skips it while the background worker runs one."""
        self.run_timers_until("SELECT NOT coalesce((queen.maintain() ->> 'skipped')::boolean, false)")

    def nack(self, message, error, status="failed"):
        return self.rows(
            "SELECT * FROM queen.nack(%s::uuid, %s, %s, %s)",
            str(message["lease_id"]),
            message["transaction_id"],
            error,
            status,
        )[0]

    def bury(self, queue, group, partition, error):
        """Pops the next message of a partition, and makes it a dead letter."""
        [message] = self.pop(queue, group, partition=partition)
        assert self.nack(message, error, "dlq")["dlq"], message["transaction_id"]
        return message

    def act_as(self, actor):
        self.rows("SELECT set_config('queen.actor', %s, false)", actor)

    def run_plan_until(self, plan, wanted):
        for _ in range(100):
            self.rows("CALL queen.run_replays(300)")
            state = self.one("SELECT queen.dlq_plan_status(%s::uuid) ->> 'state'", plan)
            if state == wanted:
                break
            time.sleep(0.1)
        return state

    def run_timers_until(self, condition, *values):
        for _ in range(300):
            self.rows("CALL queen.run_timers()")
            if self.one(condition, *values):
                return
            time.sleep(0.1)
        raise AssertionError(f"this does not become true: {condition}")
