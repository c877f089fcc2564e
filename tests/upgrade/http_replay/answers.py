"""Sends requests to a new sidecar, and compares its answers with recorded ones by their status and their keys."""

import re
from collections import Counter, defaultdict
from typing import NamedTuple

from scenes import Scene, is_read, phase, scene_for
from shapes import TIMES, UUID

# What these lists hold depends on the clock, so an empty one counts as having its keys. A cursor may contain a time.
DEPENDS_ON_TIME = re.compile(
    rf"/analytics|/status(?!/queues)|/metrics|/workers|/shared-state|[?&\"]({'|'.join(TIMES)}|after|before)[=\"]"
)
# These answers are no data whose keys a program reads.
WITHOUT_KEYS = {"GET /openapi.json"}


class Answer(NamedTuple):
    status: int
    # Such as `.messages[]` and `.messages[].data`.
    keys: frozenset
    # The keys with null, or with an empty list or object.
    empty: frozenset = frozenset()
    error: str = ""


def members(value, path=""):
    """Yields each value of a JSON document with its key."""
    yield path, value
    if isinstance(value, list):
        for element in value:
            yield from members(element, f"{path}[]")
    elif isinstance(value, dict):
        for key, member in value.items():
            yield from members(member, f"{path}.{key}")
        # Acknowledgments and transactions report a refusal with status 200.
        if value.get("success") is True:
            yield f"{path}.success=true", True


def answer_of(status, document, scene):
    def without_names(key):
        for name in ["queue", "group", "namespace"]:
            key = key.replace(scene.values[name], f"<{name}>")
        return re.sub(UUID, "<uuid>", key) if "-" in key else key

    found = list(members(document))
    keys = frozenset(map(without_names, {key for key, _ in found if key}))
    empty = frozenset(map(without_names, {key for key, value in found if value in (None, [], {})}))
    return Answer(status, keys, empty, str(document.get("error", "")) if isinstance(document, dict) else "")


def play(server, requests):
    """Returns the answer to each request."""
    shared = Scene(server, 0)
    shared.fill_all_lists()
    answers = {}
    for number, request in enumerate(sorted(requests, key=lambda r: (phase(r.operation), r)), 1):
        scene = shared if is_read(request.operation) else scene_for(server, request.operation, number)
        if "<previewId>" in request.path:
            scene.preview(request.body)
        status, document = server.send(request.method, scene.fill(request.target), scene.fill(request.body))
        answers[request] = answer_of(status, None if request.operation in WITHOUT_KEYS else document, scene)
    return answers


def is_below(key, parent):
    return key.startswith((f"{parent}.", f"{parent}["))


def missing_keys(request, recorded, today):
    missing = recorded.keys - today.keys
    if DEPENDS_ON_TIME.search(str(request)):
        missing = {key for key in missing if not any(is_below(key, parent) for parent in today.empty)}
    return sorted(key for key in missing if not any(is_below(key, parent) for parent in missing))


def differences(recorded, today):
    """Returns a line for each difference, with today's error. A key that an operation has lost altogether has one line."""
    lines, lacking, expected = {}, defaultdict(list), Counter()
    for request, old in recorded.items():
        new = today[request]
        if new.status != old.status:
            lines[f"{request} -> {new.status}"] = new.error
            continue
        expected.update((request.operation, key) for key in old.keys)
        for key in missing_keys(request, old, new):
            lacking[request.operation, key].append(request)
    for (operation, key), requests in lacking.items():
        if len(requests) == expected[operation, key] > 1:
            lines[f"{operation} -> never has {key}"] = ""
        else:
            lines.update({f"{request} -> lacks {key}": today[request].error for request in requests})
    return lines
