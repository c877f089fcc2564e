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
