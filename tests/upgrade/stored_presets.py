"""Stores a queue of each preset, and checks that the queues of all releases keep their values."""

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from comparison import expect
from database import JOBS_TENANT, Database
from psycopg.types.json import Jsonb

Facts = dict[str, Any]
TENANT = "00000000-0000-4000-8000-0000000000f4"
FIELDS = ("retryLimit", "maxDeliveries", "completedRetentionSeconds", "replayTo")
RECOMMENDED = [12, 20, 604800, "group"]
QUEEN_MQ = [3, 0, 0, "all"]


def fill_presets(db: Database, facts: Facts) -> None:
    db.rows("SELECT queen.configure_json('up.http', '{}')")
    db.rows("SELECT queen.use_defaults('0.7')")
    with db.as_tenant(TENANT):
        db.push("shop.recommended", "p", "before the group", 1)
    facts.update({"defaults": True, "queen mq": "up.http"})


def configure_on_trial(db: Database, queue: str, options: dict[str, Any], mode: str = "merge") -> dict[str, Any]:
    """Returns the options that a call of `configure` would give the queue."""
    with db.connection.transaction(force_rollback=True):
        return db.one("SELECT queen.configure(%s, %s, %s)", queue, Jsonb(options), mode)


def expect_resets(db: Database, queue: str, values: list[Any]) -> None:
    for options in (configure_on_trial(db, queue, dict.fromkeys(FIELDS)), configure_on_trial(db, queue, {}, "replace")):
        expect(values, [options[field] for field in FIELDS])


def a_reset_returns_to_the_queues_own_preset(db: Database, facts: Facts) -> None:
    # Up to 0.8.0, the main queues of the data set had Queen MQ's preset.
    queue = facts.get("queen mq", "up.orders")
    expect(None, db.one("SELECT queen.defaults(%s)", queue))
    expect_resets(db, queue, QUEEN_MQ)
    if "defaults" in facts:
        with db.as_tenant(TENANT):
            expect("0.7", db.one("SELECT queen.defaults('shop.recommended') ->> 'version'"))
            expect_resets(db, "shop.recommended", RECOMMENDED)
            expect("before the group", db.one("SELECT transaction_id FROM queen.pop('shop.recommended', 'late')"))


def only_queues_that_http_creates_follow_the_call_of_use_defaults(db: Database, facts: Facts) -> None:
    expect_resets(db, "new in SQL", RECOMMENDED)
    with db.connection.transaction(force_rollback=True):
        db.rows("SELECT queen.configure_json('new over HTTP', '{}')")
        expect_resets(db, "new over HTTP", RECOMMENDED if "defaults" in facts else QUEEN_MQ)


def setting_one_option_changes_no_other(db: Database, facts: Facts) -> None:
    for name, tenant in [("queues", None), ("queues of the jobs", JOBS_TENANT)]:
        with db.as_tenant(tenant):
            for row in facts["answers"].get(name, []):
                found = configure_on_trial(db, row["queue"], {"owner": "ops"})
                expect({row["queue"]: {**row["options"], "owner": "ops"}}, {row["queue"]: found})


def options_that_the_release_lacked_have_queen_mqs_values(db: Database, facts: Facts) -> None:
    for row in facts["answers"]["queues"]:
        wanted = {"replayTo": "all", "overlappingPushes": "parallel", **row["options"]}
        expect({row["queue"]: wanted}, {row["queue"]: configure_on_trial(db, row["queue"], {})})


def an_inherited_failure_stays_counted(db: Database, _: Facts) -> None:
    """Under the defaults 0.6, the second message of this batch has inherited the failure of its first."""
    with db.as_tenant(TENANT):
        expect(2, db.one("SELECT retries FROM queen.group_partitions WHERE queue = 'shop.counted'"))
        expect("b", db.one("SELECT transaction_id FROM queen.pop('shop.counted', batch => 1)"))


def an_administrators_values_still_overrule_a_workers(db: Database, _: Facts) -> None:
    """A worker with 30 attempts has declared the queue after `configure` had set its limit and its retention."""
    with db.as_tenant(TENANT):
        options = db.one("""SELECT queen.configure('shop.chosen', '{"maxDeliveries": null, "parallel": "all"}')""")
        expect(37, options["maxDeliveries"])
        expect("default", db.one("SELECT queen.configure_group('shop.chosen', 'mail') ->> 'parallel'"))
        db.rows("""SELECT queen.declare_jobs('shop.chosen', 'mail', '{"setKeepSeconds": 60}')""")
        expect(9000, db.one("SELECT queen.configure('shop.chosen')")["completedRetentionSeconds"])


def preset_steps(db: Database, facts: Facts) -> Iterator[tuple[str, Callable[[], None]]]:
    checks = [
        setting_one_option_changes_no_other,
        options_that_the_release_lacked_have_queen_mqs_values,
        a_reset_returns_to_the_queues_own_preset,
        only_queues_that_http_creates_follow_the_call_of_use_defaults,
    ]
    if "shared count" in facts:
        checks.append(an_inherited_failure_stays_counted)
    if "choices" in facts:
        checks.append(an_administrators_values_still_overrule_a_workers)
    for check in checks:
        yield check.__name__.replace("_", " "), partial(check, db, facts)


def held_after_idle_time(db: Database) -> int:
    """No dump has the groups' activity, so the first round of housekeeping starts their idle time."""
    db.maintain()
    time.sleep(2.5)
    db.maintain()
    return db.one("SELECT count(*) FROM queen.messages('shop.held', 'held')")


def check_unused_hold(db: Database) -> None:
    """The queue has the defaults 0.4, a retention and an idle time of a second, and three settled messages. Only an
    unused group holds them, which has read another partition by name."""
    with db.as_tenant(TENANT):
        db.rows("""SELECT queen.configure('shop.held', '{"owner": "ops", "groupIdleSeconds": 1}')""")
        expect(3, held_after_idle_time(db))
        for seconds in (2, 1):
            db.rows("SELECT queen.configure('shop.held', jsonb_build_object('groupIdleSeconds', %s::int))", seconds)
        expect(0, held_after_idle_time(db))
