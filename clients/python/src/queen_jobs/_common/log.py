"""Helpers for the library's log."""

import logging
import re

logger = logging.getLogger("queen_jobs")

MAX_WARNINGS = 1000
"""After so many different warnings, `warn_once` is silent, because messages could make any number."""

_warned: set[tuple[str, ...]] = set()


def printable(text: str) -> str:
    """Escape control characters, so that the text of a message cannot forge lines of the log."""
    return re.sub(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]", lambda found: ascii(found[0])[1:-1], text)


def warn_once(template: str, *names: str) -> None:
    """Log a warning, unless this process has logged the same."""
    key = (template, *(printable(name[:255]) for name in names))
    if key not in _warned and len(_warned) < MAX_WARNINGS:
        _warned.add(key)
        logger.warning(*key)
