"""Two versions of an application in Python. `../../README.md` describes them under "Deployments"."""

import asyncio
import json
import logging
import os

from queen_jobs import Worker, current_job, job

SETTINGS = json.loads(os.environ["WORKER_SETTINGS"])


async def perform(id: str, ms: int) -> None:
    for event, pause in [("start", ms), ("done", 0)]:
        line = json.dumps(
            {"event": event, "id": id, "attempt": current_job().attempt, "pid": SETTINGS.get("pid", os.getpid())}
        )
        os.write(1, f"{line}\n".encode())
        await asyncio.sleep(pause / 1000)


@job("shop", name="mail")
async def old_mail(id: str, ms: int, to: str) -> None:
    await perform(id, ms)


@job("shop", name="mail")
async def new_mail(id: str, ms: int, to: str | None = None) -> None:
    await perform(id, ms)


@job("shop", name="refund")
async def old_refund(id: str) -> None:
    await perform(f"{id}: all", 0)


@job("shop", name="refund")
async def new_refund(id: str, cents: int | None = None) -> None:
    await perform(f"{id}: {cents or 'all'}", 0)


@job("shop")
async def export(id: str, ms: int) -> None:
    await perform(id, ms)


@job("shop")
async def tick(code: int) -> None:
    await perform(f"tick {code}", 0)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    names = ("lease", "grace", "concurrency", "unknown_jobs_wait")
    options = {name: SETTINGS[name] for name in names if SETTINGS.get(name) is not None}
    if "rate" in SETTINGS:
        options["rates"] = {"shop": tuple(SETTINGS["rate"])}
    if "cron" in SETTINGS:
        tick.add_cron("tick", SETTINGS["cron"], SETTINGS["code"])
    jobs = [old_mail, old_refund] if SETTINGS["code"] == 1 else [new_mail, new_refund, export]
    Worker(*jobs, tick, **options).run(SETTINGS["database"])
