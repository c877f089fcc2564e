"""The keys of unique jobs, which all libraries spell alike."""

import hashlib
import json

MAX_TIMER_KEY_BYTES = 512


def timer_key(partition: str | None, unique: str) -> str:
    """Return the name of a scheduled unique job. Timers are unique in a queue, but jobs in a partition."""
    if partition in (None, "Default"):
        return unique
    key = json.dumps([partition, unique], separators=(",", ":"), ensure_ascii=False)
    return key if len(key.encode()) <= MAX_TIMER_KEY_BYTES else f"sha256:{hashlib.sha256(key.encode()).hexdigest()}"


def key_per_job(name: str, text: str) -> str:
    """Return the stored key for the option `unique_per_job`."""
    return "job:" + json.dumps([name, text], separators=(",", ":"), ensure_ascii=False)
