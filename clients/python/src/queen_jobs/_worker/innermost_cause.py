"""Finds the cause that follows the text of a stored error. `vectors/causes.json` holds all libraries to one rule."""

from traceback import format_exception_only

CAUSED_BY = "\ncaused by: "
"""A line of its own, so that the broker's masks neither reach into the cause nor take it for the value of a name."""

MAX_DEPTH = 32
MAX_CAUSES = 3


def summary(error: BaseException) -> str:
    """Return the type and the text of an exception. Before them, a `SyntaxError` has indented lines with its place."""
    return next(part for part in format_exception_only(error) if not part.startswith(" ")).strip()


def cause_lines(text: str, error: BaseException) -> str:
    """Return the lines that follow `text`: the innermost causes of `error` that the text lacks."""
    lines: list[str] = []
    try:
        for cause in _innermost(error, {id(error)}, MAX_DEPTH):
            if cause is error or _message(cause) in text + "".join(lines):
                continue
            lines.append(CAUSED_BY + summary(cause))
            if len(lines) == MAX_CAUSES:
                break
    except Exception:
        # A method of the user's exception has failed, which must not change the result of the attempt.
        pass
    return "".join(lines)


def _message(error: BaseException) -> str:
    return str(error).strip() or type(error).__name__


def _innermost(error: BaseException, seen: set[int], depth: int) -> list[BaseException]:
    found = []
    for cause in _direct_causes(error) if depth else ():
        # The `CancelledError` behind a `TimeoutError` is how asyncio interrupts, and explains nothing.
        if isinstance(cause, Exception | BaseExceptionGroup) and id(cause) not in seen:
            seen.add(id(cause))
            found += _innermost(cause, seen, depth - 1)
    return found or [error]


def _direct_causes(error: BaseException) -> tuple[object, ...]:
    """Return what an exception names as its cause.

    `__context__` alone is only what was being handled, such as the `KeyError` of a cache. It counts if the exception
    also has it as an argument, which is how requests and urllib wrap.
    """
    if isinstance(error, BaseExceptionGroup):
        return error.exceptions
    if type(error).__module__.startswith("asyncpg.") and str(error).startswith("invalid input for query argument"):
        # Its cause repeats the parameter, which the broker masks only after these words.
        return ()
    if error.__cause__ is not None:
        return (error.__cause__,)
    if type(error).__module__ == "httpcore":
        # The pool below httpx raises each error again `from None`, which is no choice of the program.
        return error.args
    return () if error.__suppress_context__ else tuple(one for one in error.args if one is error.__context__)
