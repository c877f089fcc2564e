"""The job in Celery. `with_celery.py JOBS STEPS` enqueues it."""

import os
import sys

from celery import Celery  # type: ignore[import-not-found]
from work import work

app = Celery(broker=os.environ["REDIS_URL"])
# As in queen, a job outlives the crash of its worker, and stores no result.
app.conf.update(task_acks_late=True, task_ignore_result=True, task_default_queue=os.environ["QUEUE"])
run = app.task(name="work")(work)

if __name__ == "__main__":
    jobs, steps = map(int, sys.argv[1:])
    with app.producer_or_acquire() as producer:
        for _ in range(jobs):
            run.apply_async([steps], producer=producer)
