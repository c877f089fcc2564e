"""Tracebacks that show where a function is, although it has raised nothing."""

import asyncio
import sys
from collections.abc import Iterable
from types import FrameType, TracebackType
from typing import Any


def _of_frames(innermost_first: Iterable[FrameType]) -> TracebackType | None:
    traceback = None
    for frame in innermost_first:
        traceback = TracebackType(traceback, frame, frame.f_lasti, frame.f_lineno or 0)
    return traceback


def of_thread(ident: int | None) -> TracebackType | None:
    """Return the stack of a job's thread, without the frames that have started it."""
    frames, frame = [], sys._current_frames().get(ident or 0)
    while frame and frame.f_globals.get("__name__") != f"{__package__}.call":
        frames.append(frame)
        frame = frame.f_back
    return _of_frames(frames) if frame else None


def of_task(task: asyncio.Task[None] | None) -> TracebackType | None:
    """Return the coroutines for which a task waits."""
    frames = []
    coroutine: Any = task and task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        frames.append(frame)
        coroutine = coroutine.cr_await
    return _of_frames(reversed(frames))
