"""The keys of unique jobs, which all libraries spell alike."""

import hashlib
import json

from .._common.log import warn_once

MAX_TIMER_KEY_BYTES = 512


def timer_key(partition: str | None, unique: str) -> str:
    """Return the name of a scheduled unique job. Timers are unique in a queue, but jobs in a partition."""
    if partition in (None, "Default"):
        return unique
    key = json.dumps([partition, unique], separators=(",", ":"), ensure_ascii=False)
    return key if len(key.encode()) <= MAX_TIMER_KEY_BYTES else f"sha256:{hashlib.sha256(key.encode()).hexdigest()}"


def key_per_job(name: str, text: str) -> str:
    """Return the text of `unique` for the option `unique_per_job`."""
    return "job:" + json.dumps([name, text], separators=(",", ":"), ensure_ascii=False)


def warn_of_other_type(name: str) -> None:
    """Say that a job has the same `unique` as one of another type, so that only one of them runs."""
    warn_once(
        "the job `%s` has the same `unique` as a job of another type, so only one of the two runs; "
        "to keep types apart, use `unique_per_job`",
        name,
    )
