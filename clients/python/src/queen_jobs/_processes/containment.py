"""Keeps the forks, signal handlers and alarms of a function from harming the later jobs of its child."""

import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

from .._worker.signals import STOP_SIGNALS
from .process import STOP_SIGNAL


class Contained:
    """Surrounds the call of a function."""

    def __enter__(self) -> None:
        self._pid = os.getpid()
        self._handlers = {number: signal.getsignal(number) for number in (*STOP_SIGNALS, STOP_SIGNAL)}
        self._had_timer = any(signal.getitimer(signal.ITIMER_REAL))

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if os.getpid() != self._pid:
            _end_fork(error)
        left, interval = signal.getitimer(signal.ITIMER_REAL)
        # A timer that repeats may be that of a profiler.
        if left and not interval and not self._had_timer:
            signal.alarm(0)
        if threading.current_thread() is threading.main_thread():
            for number, handler in self._handlers.items():
                if handler is not None and signal.getsignal(number) is not handler:
                    signal.signal(number, handler)


def call_contained(function: Callable[[], object]) -> object:
    """Call a function that is not async."""
    with Contained():
        return function()


def _end_fork(error: BaseException | None) -> NoReturn:
    """End a fork that has left the function. It shares the child's socket, and would take its jobs."""
    code = error.code if isinstance(error, SystemExit) else error
    status = 0 if code is None else code & 0xFF if isinstance(code, int) else 1
    with suppress(BaseException):
        if error is not None and not isinstance(error, SystemExit):
            traceback.print_tb(error.__traceback__)
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(status)
