"""Turns the requests that tests have sent into requests about a scene, and keeps one of each shape."""

import json
import re
from typing import NamedTuple

UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
TIMES = {"from", "to", "timestamp", "subscriptionFrom", "subscriptionTimestamp"}
# The placeholder for a plain value of each parameter and key. Odd values stay as they are.
PLACEHOLDERS = {
    **{name: name for name in ["queue", "group", "partition", "namespace", "task", "timerKey", "fingerprint"]},
    **{"consumerGroup": "group", "ns": "namespace"},
}
ID_PLACEHOLDERS = {
    **{name: name for name in ["partitionId", "leaseId", "planId", "id"]},
    **{"ids": "id", "dlqId": "id", "requiredLeases": "leaseId"},
}
# The sidecar does not look into these.
OPAQUE = {"payload", "data", "repair"}
MAX_ELEMENTS = 3


class Request(NamedTuple):
    operation: str
    path: str
    query: str = ""
    body: str = ""

    @property
    def method(self):
        return self.operation.split()[0]

    @property
    def target(self):
        return f"{self.path}?{self.query}" if self.query else self.path

    def __str__(self):
        return f"{self.method} {self.target} {self.body}".rstrip().encode("unicode_escape").decode()


def number(text):
    """Returns a value that `dump` writes as exactly this JSON number."""
    return f"<number {text}>"


def dump(value):
    return re.sub(r'"<number ([-+.\deE]+)>"', r"\1", json.dumps(value, separators=(",", ":")))


def load(text):
    return json.loads(text, parse_float=number)


def path_of(operation):
    template = operation.split()[1].replace("/plans/{id}", "/plans/{planId}").replace("{path}", "queues")
    return template.replace("{", "<").replace("}", ">")


def operation_of(method, path, operations):
    def matches(operation):
        pattern = re.sub(r"\{\w+\}", "[^/]+", re.sub(r"\{(timerKey|path)\}", ".+", operation))
        return re.fullmatch(pattern, f"{method} {path}")

    return min(filter(matches, operations), key=lambda operation: operation.count("{"), default=None)


def year_for(name):
    """A range with these years contains the scenes, whenever they are played."""
    return "2060" if name == "to" else "2020"


def in_scene(name, text):
    if name in TIMES:
        return re.sub(r"\b20[2-5]\d\b", year_for(name), text)
    if name in ID_PLACEHOLDERS and re.fullmatch(UUID, text):
        return f"<{ID_PLACEHOLDERS[name]}>"
    if name in PLACEHOLDERS and re.fullmatch(r"[a-z0-9][\w.-]{0,63}", text, re.ASCII):
        return f"<{PLACEHOLDERS[name]}>"
    return text


def value_in_scene(name, value):
    if isinstance(value, str):
        return in_scene(name, value)
    if isinstance(value, list):
        return [value_in_scene(name, element) for element in value[:MAX_ELEMENTS]]
    if not isinstance(value, dict) or name in OPAQUE:
        return value
    members = {key: value_in_scene(key, member) for key, member in value.items()}
    if members.get("partitionId") == "<partitionId>" and isinstance(members.get("transactionId"), str):
        members["transactionId"] = "<transactionId>"
    return members


def shape_of(request):
    """Returns a text that is equal for requests which differ only in counters, ids and words."""

    def shape(name, value):
        if isinstance(value, list) and name not in OPAQUE:
            return sorted({dump(shape(name, element)) for element in value})
        if isinstance(value, dict) and name not in OPAQUE:
            return {key: shape(key, member) for key, member in value.items()}
        is_free = name in OPAQUE or name in {"transactionId", "txn", "error", "note", "reason", "remediation"}
        return type(value).__name__ if is_free and value else value

    try:
        body = dump(shape("", load(request.body)))
    except (ValueError, RecursionError):
        body = request.body
    return re.sub(r"[1-9]\d*", lambda digits: "9" * len(digits[0]), re.sub(UUID, "", str(request._replace(body=body))))


def from_tests(log, operations):
    """Reads the file that the tests have written with QUEEN_TEST_REQUEST_LOG."""
    requests = set()
    for line in set(log.read_text().split("\n")) - {""}:
        method, path, query, body = json.loads(line)
        if operation := operation_of(method, path, operations):
            query = re.sub(r"(\w+)=([^&]*)", lambda pair: f"{pair[1]}={in_scene(pair[1], pair[2])}", query)
            if operation.endswith("/tail"):
                # No message arrives while it waits.
                query = re.sub(r"\bwait=\d+", "wait=0", query)
            try:
                body = dump(value_in_scene("", load(body)))
            except (ValueError, RecursionError):
                pass
            requests.add(Request(operation, path_of(operation), query, body))
    return sorted({shape_of(request): request for request in sorted(requests)}.values())
