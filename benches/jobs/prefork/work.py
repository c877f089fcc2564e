"""What a job does in both systems. It appends a byte to a file, whose size counts the jobs that have run."""

import os

_tally = os.open(os.environ["TALLY"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def work(steps: int) -> None:
    """Compute in Python, which holds the GIL."""
    sum(step * step for step in range(steps))
    os.write(_tally, b".")
