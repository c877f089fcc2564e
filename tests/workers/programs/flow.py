"""The worker in Python for "A flow" in `../README.md`."""

import dataclasses
import json
import logging
import os
import threading
import time
from pathlib import Path
from uuid import UUID

import psycopg
from queen_jobs import Deferred, Fatal, Retry, Worker, current_job, flow_members, job, job_result, seal_flow

SETTINGS = json.loads(os.environ["WORKER_SETTINGS"])
FOLDER = Path(SETTINGS["folder"])
ANSWERS = f"answers.{SETTINGS['next']}"
PAUSE = 0.5
RETRY = Retry(attempts=100, first_pause=PAUSE, max_pause=PAUSE)
THREAD = threading.local()


def connected() -> psycopg.Connection:
    if not hasattr(THREAD, "connection") or THREAD.connection.closed:
        THREAD.connection = psycopg.connect(SETTINGS["database"], autocommit=True)
    return THREAD.connection


@job("answers.python", name="answer", retry=RETRY, keep_result=True)
def ask(n: int) -> list[str | int]:
    return ["python €", n]


@job("members.python", retry=RETRY, keep_result=True)
def member(kind: str, n: int, answer: str = "") -> int:
    match kind:
        case "die":
            raise Fatal("it dies")
        case "rest":
            raise Deferred("it rests", after=86_400)
        case "gate":
            (FOLDER / "python").touch()
            while not (FOLDER / "gate").exists():
                time.sleep(PAUSE)
        case "spawn":
            connection, flow = connected(), current_job().flow_id
            with connection.transaction():
                asked = ask.with_options(flow=flow, queue=ANSWERS).enqueue(connection, n)
                readers = [{"kind": "read", "n": n, "answer": str(asked)}] * 3
                member.with_options(flow=flow).enqueue_many(connection, readers)
                current_job().complete(connection, result=n)
        case "read":
            result = job_result(connected(), ANSWERS, UUID(answer))
            if result.state in ("waiting", "running"):
                raise Deferred("no answer yet", after=PAUSE)
            if not result.has_value or result.value != [f"{SETTINGS['next']} €", n]:
                raise Fatal(f"a wrong answer: {result}")
    return n


@job("reports", retry=RETRY, keep_result=True)
def report() -> dict[str, int]:
    return dataclasses.asdict(current_job().flow_counts)


def die_once(name: str) -> None:
    if not (FOLDER / name).exists():
        (FOLDER / name).touch()
        raise Fatal(name)


@job("steps", keep_result=True)
def square(n: int) -> int:
    if n == 2:
        die_once("square")
    return n * n


@job("steps", keep_result=True)
def total() -> int:
    die_once("total")
    return sum(member.value for member in flow_members(connected(), current_job().job_id))


@job("steps", keep_result=True)
def step(name: str) -> str:
    die_once(name)
    before = flow_members(connected(), current_job().job_id) if current_job().flow_counts else []
    return " ".join([*(member.value for member in before), name])


@job("steps", keep_result=True)
def begin(is_chain: bool) -> str:
    connection = connected()
    with connection.transaction():
        if is_chain:
            then = step.with_flow_options(stop_on_failure=True)
            flow = then.open_flow(connection, "mail")
            ship = then.with_options(flow=flow).open_flow(connection, "ship")
            step.with_options(flow=ship).enqueue(connection, "charge")
            seal_flow(connection, ship)
        else:
            flow = total.with_flow_options(stop_on_failure=True).open_flow(connection)
            square.with_options(flow=flow).enqueue_many(connection, [{"n": n} for n in (1, 2, 3)])
        seal_flow(connection, flow)
    return str(flow)


if __name__ == "__main__":
    logging.basicConfig(level=logging.WARNING)
    Worker(member, ask, report, square, total, step, begin, lease=SETTINGS["lease"]).run(SETTINGS["database"])
