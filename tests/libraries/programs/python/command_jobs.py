"""Jobs for `python -m queen_jobs`, and a program that runs its own worker."""

import os
from datetime import date

from queen_jobs import Worker, current_job, job


@job("command")
def show(day: date):
    print("ran", repr(day), current_job().group)


flagged = show.with_options(queue="flags")

if __name__ == "__main__":
    Worker(show).run(os.environ["DATABASE_URL"])
