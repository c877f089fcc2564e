import asyncio
import os
import subprocess
import sys
from contextlib import contextmanager
from datetime import date, timedelta

import django
from command_jobs import flagged, show
from queen_jobs import job_state, seal_flow, wait_job
from queen_jobs.testing import capture
from support import HOUR, URL, WEEK, column, db, dead_letters, options, settled, until


@contextmanager
def started(*arguments):
    """Run Python until the end of the block. The list then has what its jobs have printed."""
    printed = []
    with subprocess.Popen([sys.executable, "-u", *arguments], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield printed
            process.terminate()
            printed += [line[4:] for line in process.communicate(timeout=120)[0].splitlines() if line[:4] == "ran "]
        finally:
            process.kill()
    assert process.returncode == 0


async def test_the_command_and_a_program_convert_and_keep_jobs_for_a_week():
    for program in (["-m", "queen_jobs", "command_jobs:show"], ["command_jobs.py"]):
        show.enqueue(db, date(2030, 1, 2))
        with started(*program) as printed:
            await settled("command")
        assert printed == ["datetime.date(2030, 1, 2) __QUEUE_MODE__"]
    assert options("command", "completedRetentionSeconds", "deadLetterTo") == [WEEK, ""]


async def test_the_flags_of_the_command():
    flags = (
        "--concurrency 3 --queue flags --group g --ordered --lease 600 --grace 20 --unknown-jobs-wait 60 --no-convert"
    )
    flags += " --keep-finished 3600 --dead-suffix .failed --log-level warning --start oldest"
    command = ["-m", "queen_jobs", "--database", URL, *flags.split()]
    subprocess.run([sys.executable, *command, "command_jobs", "--reload", "--declare"], check=True)
    assert options("flags", "completedRetentionSeconds", "deadLetterTo") == [HOUR, "flags.failed"]
    job_id = flagged.enqueue(db, date(2030, 1, 2))
    with started(*command, "command_jobs:flagged") as printed:
        await until(lambda: job_state(db, "flags", job_id, group="g") == "done")
    assert printed == ["'2030-01-02' g"]
    assert column("SELECT concurrency FROM queen.workers WHERE consumer_group = 'g'") == [3]


def test_djangos_tasks():
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop_settings"
    django.setup()
    from django.core.management import call_command
    from django.db import connection, transaction
    from django.utils import timezone
    from queen_jobs.django import open_flow, with_options
    from shop_tasks import double, fail, plain, report

    call_command("migrate", verbosity=0)
    call_command("queen_worker", "--declare", "--reload", "--keep-finished=3600")
    assert options("default", "rateLimit", "ratePeriodSeconds", "completedRetentionSeconds") == [1000, 2, HOUR]
    with capture() as jobs:
        report.enqueue("captured")
        assert jobs.run() == 1
    with transaction.atomic():
        report.enqueue("undone")
        transaction.set_rollback(True)
    later = report.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
    assert job_state(connection, "default", later.id) == "scheduled"
    report.enqueue("low")
    report.using(priority=0).enqueue("normal")
    report.using(priority=1).enqueue("urgent", pages=2)
    plain.enqueue(connection)
    flags = "shop_tasks --backend default --queue first --queue default --concurrency 1 --lease 600 --grace 20"
    with started("-m", "django", "queen_worker", *flags.split()) as printed:
        asyncio.run(settled("default"))
        for name in ("shop_tasks.report", "long"):
            db.execute("SELECT queen.run_schedule('default', %s)", [name])
            asyncio.run(settled("default"))
        fail.enqueue(date(2030, 1, 2))
        asyncio.run(settled("first"))
        last = open_flow(double, 2)
        member = with_options(double, flow=last.id).enqueue(1)
        seal_flow(connection, last.id)
        wait_job(connection, "default", last.id, timeout=120)
    last.refresh()
    assert (double.get_result(member.id).return_value, last.return_value, last.attempts) == (2, 4, 1)
    assert printed == ["job", "urgent 2", "normal 1", "low 1", "plain 1", "long 9", "attempt 1 2030", "attempt 2 2030"]
    assert dead_letters("first") == ["retries_exhausted"]
