"""Looks into exceptions and their tracebacks."""

from types import FrameType


def causes(error: BaseException) -> list[BaseException]:
    """Return the exceptions in a group and its subgroups, or else the exception itself."""
    found, left = [], [error]
    while left:
        if isinstance(one := left.pop(), BaseExceptionGroup):
            left += reversed(one.exceptions)
        else:
            found.append(one)
    return found


def is_own_frame(frame: FrameType) -> bool:
    """Return whether a frame runs code of this library. Its Django application counts as the user's code."""
    library, package = __name__.rsplit(".", 2)[0], str(frame.f_globals.get("__package__"))
    return package == library or package.startswith(f"{library}._")


def is_raised_here(error: BaseException) -> bool:
    """Return whether this library has raised an error. The text of any other may quote a payload."""
    frames = error.__traceback__
    while frames and frames.tb_next:
        frames = frames.tb_next
    return frames is not None and is_own_frame(frames.tb_frame)
