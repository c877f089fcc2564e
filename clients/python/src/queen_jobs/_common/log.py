"""Helpers for the library's log."""

import logging
import math
import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from traceback import format_exception

logger = logging.getLogger("queen_jobs")

MAX_WARNINGS = 1000
"""After so many different warnings, `warn_once` is silent, because messages could make any number."""

MAX_TEXT = 65_536
"""The most characters of a text or a traceback in the log, because an error can quote a whole file."""

_ID = re.compile(r"(?:[A-Za-z]{1,20}[-_:])?[0-9]{1,9}|[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}")
"""A UUID, or at most nine digits after an optional word. Longer numbers can be those of phones or cards."""

_warned: set[tuple[str, ...]] = set()

warning_relays: dict[int, Callable[..., None]] = {}
"""A child of `--processes` leaves `warn_once` to its parent. The key is its process id, so that its forks do not."""

CHILD_VARIABLE = "QUEEN_JOBS_CHILD"
"""Until a child of `--processes` has started, its environment has the numbers of its two sockets here."""


def is_starting_child() -> bool:
    """Return whether this process repeats the command of a worker with `--processes`, in order to run its jobs."""
    return CHILD_VARIABLE in os.environ


if is_starting_child():
    # The parent has logged the same about the same modules.
    logger.addFilter(lambda _: not is_starting_child())


def _cut_traceback(record: logging.LogRecord) -> bool:
    """Replace an exception whose traceback is too long by the start and the end of that text."""
    # A user's exception can fail to print itself, and logging catches that only in its handlers.
    with suppress(Exception):
        if record.exc_info and len(text := "".join(format_exception(*record.exc_info))) > MAX_TEXT:
            record.exc_info, record.exc_text = None, f"{text[: MAX_TEXT // 2]} … {text[-MAX_TEXT // 2 :]}"
    return True


logger.addFilter(_cut_traceback)


def printable(text: str) -> str:
    """Cut a text and escape its control characters, so that a message cannot flood the log or forge its lines."""
    return re.sub(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]", lambda found: ascii(found[0])[1:-1], text[:MAX_TEXT])


def may_log_key(key: str) -> bool:
    """Return whether a key is an id. Any other may be personal data. All libraries follow `logged_keys.json`."""
    return _ID.fullmatch(key) is not None


def warn_once(template: str, *names: str) -> None:
    """Log a warning, unless this process has logged the same."""
    key = (template, *(printable(name[:255]) for name in names))
    if key not in _warned and len(_warned) < MAX_WARNINGS:
        _warned.add(key)
        warning_relays.get(os.getpid(), logger.warning)(*key)


class Throttle:
    """Keeps a lasting condition from flooding the log."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._allowed_at: dict[str, float] = {}

    def allows(self, topic: str) -> bool:
        """Return true at most once in the interval for each topic."""
        now = time.monotonic()
        if now < self._allowed_at.get(topic, -math.inf) + self._seconds:
            return False
        self._allowed_at[topic] = now
        return True
