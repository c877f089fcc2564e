"""Workers beside what applications bring along: contexts, tracers, launchers, gevent, and Django's pool."""

import asyncio
import decimal
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import flask
import psycopg
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from conftest import URL, running, value, wait_until_settled
from queen_jobs import Retry, Worker, job, opentelemetry
from queen_jobs._worker import signals as worker_signals


async def run_all(database, queue, *jobs):
    for one in jobs:
        one.enqueue(database)
    async with running(Worker(*jobs, concurrency=1)):
        await wait_until_settled(database, queue)


async def test_jobs_share_no_precision_and_a_shared_flask_context_is_named(database, queue, caplog):
    before, seen = decimal.getcontext().prec, []

    def round_roughly():
        seen.append(decimal.getcontext().prec)
        decimal.getcontext().prec = 3

    with flask.Flask("shop").app_context():
        await run_all(database, queue, *(job(queue, name=name)(round_roughly) for name in "ab"))
    assert seen == [before, before]
    assert "a context of Flask is active" in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_time_limit_says_where_the_function_hung(database, queue, is_async):
    answered = threading.Event()

    def ask_carrier():
        answered.wait(120)

    async def ask_carrier_async():
        await asyncio.sleep(120)

    slow = job(queue, timeout=1, retry=Retry(attempts=1))(ask_carrier_async if is_async else ask_carrier)
    slow.enqueue(database)
    async with running(Worker(slow)):
        await wait_until_settled(database, queue)
        answered.set()
    evidence = value(database, "SELECT l::text FROM queen.dlq_list_v2(%s) l", queue)
    assert ", in ask_carrier" in evidence
    assert "CancelledError" not in evidence


async def test_a_tracer_sees_a_failed_enqueue_but_no_statement_of_the_worker(database, queue):
    from opentelemetry.instrumentation.psycopg import PsycopgInstrumentor

    provider, exporter, hello = TracerProvider(), InMemorySpanExporter(), job(queue, name="hello")(lambda: None)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    PsycopgInstrumentor().instrument(tracer_provider=provider)
    try:
        await run_all(database, queue, hello)
        assert not exporter.get_finished_spans()
        opentelemetry.instrument(provider)
        with psycopg.connect(URL) as connection:
            connection.read_only = True
            with pytest.raises(psycopg.Error):
                hello.enqueue(connection)
    finally:
        PsycopgInstrumentor().uninstrument()
        opentelemetry.uninstrument()
    assert exporter.get_finished_spans()[-1].attributes["error.type"] == "ReadOnlySqlTransaction"


def test_a_signal_that_a_launcher_passes_on_is_no_second_one(database, queue, monkeypatch):
    exits = []
    monkeypatch.setattr(os, "_exit", exits.append)
    monkeypatch.setattr(worker_signals, "ECHO_TIME", 600)

    @job(queue)
    async def stopped_twice():
        for _ in range(2):
            os.kill(os.getpid(), signal.SIGTERM)
            await asyncio.sleep(0.1)

    job_id = stopped_twice.enqueue(database)
    Worker(stopped_twice).run(URL)
    assert (exits, stopped_twice.result(database, job_id).outcome) == ([], "completed")


TASKS = """
import os, signal, time
from asgiref.sync import sync_to_async
from django.db import connection
from django_tasks import task
from queen_jobs.django import limits, once

@task(queue_name=os.environ["QUEUE"])
@once
def fail_after_commit():
    connection.on_commit(lambda: 1 / 0)

@task(queue_name=os.environ["QUEUE"], takes_context=True)
def query(context):
    connection.cursor().execute("SELECT 1")
    print("priority", context.task_result.task.priority, flush=True)

@task(queue_name=os.environ["QUEUE"])
def fail():
    raise KeyError

@task(queue_name=os.environ["QUEUE"])
@limits(timeout=1)
async def hang():
    await sync_to_async(lambda: (time.sleep(3), os.kill(os.getpid(), signal.SIGTERM), time.sleep(1000)))()
"""

MANAGE = """
import os, django
from django.conf import settings
from django.core.management import execute_from_command_line
from psycopg.conninfo import conninfo_to_dict

options = conninfo_to_dict(os.environ["DATABASE_URL"]) | {pool}
database = dict(ENGINE="django.db.backends.postgresql", NAME=options.pop("dbname"), OPTIONS=options)
retry = dict(attempts={attempts}, first_pause=0.001)
backend = dict(BACKEND="queen_jobs.django.Backend", QUEUES=[os.environ["QUEUE"]], OPTIONS=dict(RETRY=retry))
apps = ["django_tasks", "queen_jobs.django"]
settings.configure(INSTALLED_APPS=apps, DATABASES=dict(default=database), TASKS=dict(default=backend))
django.setup()
import shop
shop.{task}.enqueue()
execute_from_command_line(["manage.py", "queen_worker", "shop", "--until-empty", "--grace=0"])
"""


def manage(folder: Path, queue, task, first="", pool=False, attempts=1):
    (folder / "shop.py").write_text(TASKS)
    program = first + MANAGE.format(task=task, pool={"pool": True} if pool else {}, attempts=attempts)
    environment = os.environ | {"QUEUE": queue}
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=folder, env=environment, capture_output=True, text=True, timeout=180
    )
    assert done.returncode == 0, done.stderr
    return done


def test_django_tasks_query_under_gevent(tmp_path, queue):
    done = manage(tmp_path, queue, "query", first="from gevent import monkey; monkey.patch_all()")
    assert "priority 0" in done.stdout, done.stderr


def test_a_task_knows_its_priority_and_a_small_pool_is_named(tmp_path, queue):
    done = manage(tmp_path, queue, "query.using(priority=5)", pool=True)
    assert "priority 5" in done.stdout
    assert "has 4 connections, but 16 tasks" in done.stderr


def test_a_query_that_hangs_in_an_async_task_does_not_freeze_the_stop(tmp_path, queue):
    assert "the worker has stopped" in manage(tmp_path, queue, "hang").stderr


SENTRY = """
import sentry_sdk, queen_jobs.sentry
from sentry_sdk.integrations.logging import LoggingIntegration
class Transport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if envelope.get_event():
            print("an event", flush=True)
sentry_sdk.init("http://key@127.0.0.1:9/1", transport=Transport, integrations=[LoggingIntegration(event_level=40)])
queen_jobs.sentry.instrument()
"""


def test_three_attempts_of_a_django_task_are_one_event_of_sentry(tmp_path, queue):
    assert manage(tmp_path, queue, "fail", first=SENTRY, attempts=3).stdout.count("an event") == 1


def test_an_error_after_the_commit_is_one_event_of_sentry(tmp_path, queue):
    assert manage(tmp_path, queue, "fail_after_commit", first=SENTRY).stdout.count("an event") == 1


QUIET = """
import logging.config, os, psycopg
logging.config.dictConfig(dict(version=1, handlers={"c": {"class": "logging.StreamHandler"}}, root={"handlers": ["c"]}))
from queen_jobs import job

@job(os.environ["QUEUE"])
def crash():
    print("printed")
    logging.getLogger("queen_jobs").warning("logged")
    os._exit(0)

with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
    crash.enqueue(connection)
"""


def test_the_command_logs_after_a_dict_config_and_loses_no_printed_line(tmp_path, queue):
    (tmp_path / "quiet.py").write_text(QUIET)
    command, environment = [sys.executable, "-m", "queen_jobs", "quiet"], {"QUEUE": queue, "PYTHONUNBUFFERED": ""}
    done = subprocess.run(command, cwd=tmp_path, env=os.environ | environment, capture_output=True, timeout=180)
    assert (done.stdout, b"logged" in done.stderr) == (b"printed\n", True)
