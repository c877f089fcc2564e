"""Compares an answer with the one that was recorded."""


def differences(wanted, found, path=""):
    """Yields what `found` lacks. It may have more keys than `wanted`, because new columns are allowed."""
    if isinstance(wanted, dict) and isinstance(found, dict):
        for key, value in wanted.items():
            yield from differences(value, found[key], f"{path}.{key}") if key in found else [f"{path}.{key} is gone"]
    elif isinstance(wanted, list) and isinstance(found, list):
        if len(wanted) != len(found):
            yield f"{path} has {len(found)} elements instead of {len(wanted)}"
        else:
            for n, pair in enumerate(zip(wanted, found, strict=True)):
                yield from differences(*pair, f"{path}[{n}]")
    elif wanted != found:
        yield f"{path} is {found!r:.80} instead of {wanted!r:.80}"


def expect(wanted, found):
    problems = list(differences(wanted, found))
    assert not problems, "; ".join(problems[:3]).strip() + (
        f" (and {len(problems) - 3} more)" if len(problems) > 3 else ""
    )
