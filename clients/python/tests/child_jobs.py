"""The application of `test_children.py`. A job is a list of actions, and leaves lines in the file `events`."""

import asyncio
import atexit
import ctypes
import os
import resource
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import psycopg

from queen_jobs import Retry, Subscriber, current_job, hooks, job, once
from queen_jobs._common.log import warn_once

QUEUE, URL, FOLDER = os.environ["QUEUE"], os.environ["DATABASE_URL"], Path(os.environ["FOLDER"])
ONE_ATTEMPT = Retry(attempts=1)
LEAKED: list[bytes] = []


def _report(event: str, name: str = "", pid: int | None = None) -> None:
    with (FOLDER / "events").open("a") as events:
        events.write(f"{event}|{name}|{pid or os.getpid()}\n")


def _crash() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)


def _act(action: str, name: str, tx: Any) -> None:
    match action:
        case "freeze":
            _report("frozen", name)
            # A deadlock in C that keeps the GIL. Unlike a sleep, it outlasts signals.
            mutex = ctypes.create_string_buffer(128)
            for _ in range(2):
                ctypes.PyDLL(None).pthread_mutex_lock(mutex)
        case "crash":
            _crash()
        case "hang":
            for _ in range(3):
                with suppress(BaseException):
                    time.sleep(100)
        case "spawn":
            _report("program", name, subprocess.Popen(["sh", "-c", "trap '' TERM; exec sleep 300"]).pid)
        case "wait":
            os.wait()
        case "sleep":
            time.sleep(300)
        case "leak":
            LEAKED.append(b"x" * 100 * 2**20)
        case "own":
            signal.signal(signal.SIGALRM, signal.SIG_IGN)
            os.chdir("/")
        case "fork":
            if not (pid := os.fork()):
                sys.exit(7)
            assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 7
        case "litter":
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.alarm(300)
        case "tidy":
            signal.raise_signal(signal.SIGTERM)
            assert signal.alarm(0) == 0
        case "progress":
            for percent in range(51):
                current_job().progress(percent)
        case "told":
            while not current_job().should_stop:
                time.sleep(0.01)
        case "gate":
            while not (FOLDER / "gate").exists():
                time.sleep(0.01)
        case "swallow":
            with suppress(BaseException):
                time.sleep(100)
        case "alone":
            for line in (FOLDER / "events").read_text().splitlines():
                assert not (line.startswith("frozen") and Path("/proc", line.split("|")[2]).exists())
        case "book":
            tx.execute(f'INSERT INTO "{QUEUE}" VALUES (%s)', [name])
        case "commit":
            tx.execute("COMMIT")
        case "query":
            tx.execute("SET client_connection_check_interval = 0")
            tx.pgconn.send_query(b"SELECT pg_sleep(300)")
        case "role":
            tx.execute("SET LOCAL ROLE pg_monitor")


def _perform(name: str, tx: Any = None) -> None:
    try:
        _report("start", name)
        for action in name.split():
            _act(action, name, tx)
        _report("end", name)
    finally:
        _report("finally", name)


def _plain(name: str, ballast: str = "") -> int:
    _perform(name)
    return len(ballast)


async def _in_loop(name: str) -> None:
    await asyncio.sleep(0)
    _perform(name)


def _connect() -> psycopg.Connection:
    time.sleep(7 * ("slow_pool" in current_job().payload["name"]))
    return psycopg.connect(URL)


plain = job(QUEUE, name="plain", retry=ONE_ATTEMPT, keep_result=True)(_plain)
limited = job(QUEUE, name="limited", retry=ONE_ATTEMPT, timeout=1)(_plain)
in_loop = job(QUEUE, name="in_loop", retry=ONE_ATTEMPT)(_in_loop)
limited_in_loop = job(QUEUE, name="limited_in_loop", retry=ONE_ATTEMPT, timeout=1)(_in_loop)
booking = job(QUEUE, name="booking", retry=ONE_ATTEMPT)(once(_connect)(_perform))
limited_booking = job(QUEUE, name="limited_booking", retry=ONE_ATTEMPT, timeout=3)(once(_connect)(_perform))

for group in os.environ.get("GROUPS_OF_EVENTS", "").split():
    subscriber = globals()[group] = Subscriber(f"{QUEUE}.{group}", group)
    subscriber.on("limited", retry=ONE_ATTEMPT, timeout=1)(lambda event: _perform(event["name"]))
    subscriber.on("plain", retry=ONE_ATTEMPT)(lambda event: _perform(event["name"]))


@hooks.around_attempt
class _CrashAfterwards:
    def __init__(self, context: Any) -> None:
        self._name = context.payload["name"]

    def __enter__(self) -> None: ...

    def __exit__(self, *_: object) -> None:
        if "crash_afterwards" in self._name:
            _crash()


@hooks.after_attempt
def _hear(attempt: hooks.Attempt) -> None:
    _report(attempt.outcome, attempt.job.payload["name"])
    if "crash_in_hook" in attempt.job.payload["name"]:
        _crash()


if os.environ.get("TELEMETRY"):
    import sentry_sdk
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter

    from queen_jobs import opentelemetry, sentry

    class _Spans(SpanExporter):
        def export(self, spans: Any) -> None:
            for span in spans:
                _report("span", span.attributes.get("error.type", "ok"))

    class _Reports(sentry_sdk.Transport):
        def capture_envelope(self, envelope: Any) -> None:
            if event := envelope.get_event():
                _report("sentry", repr(event["exception"]["values"][-1]["value"]))

    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(_Spans(), schedule_delay_millis=3_600_000))
    opentelemetry.instrument(provider)
    sentry_sdk.init("http://key@127.0.0.1:9/1", transport=_Reports, auto_enabling_integrations=False)
    sentry.instrument()

if os.environ.get("NO_SHELL"):
    from queen_jobs._processes import process

    process.SHELL = str(FOLDER / "missing")

if name := os.environ.get("REMOVES"):
    del os.environ[name]

_report("import")
warn_once("a warning at import")
if (FOLDER / "broken").exists() and "QUEEN_JOBS_CHILD" in os.environ:
    sys.exit(3)
atexit.register(_report, "exit")
