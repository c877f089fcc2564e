"""Finds the type of an event."""

import re
from typing import Any
from urllib.parse import unquote


def type_of(payload: Any, headers: dict[str, Any], path: list[str]) -> str | None:
    """Look where the broker does."""
    usual = [(headers, ["ce-type"]), (headers, ["ce_type"]), (payload, ["type"]), (payload, ["job_type"])]
    for start, names in [(payload, path)] if path else usual:
        value = start
        for name in names:
            value = value.get(name) if isinstance(value, dict) else None
        if isinstance(value, str) and value:
            return value
    return None


def type_in_http_header(headers: dict[str, Any]) -> str | None:
    """Read `ce-type` by the HTTP binding of CloudEvents: in any case, maybe quoted, and percent-encoded."""
    value = next((value for name, value in headers.items() if str(name).lower() == "ce-type"), None)
    if not isinstance(value, str):
        return None
    if quoted := re.fullmatch(r'"(.*)"', value):
        value = re.sub(r"\\(.)", r"\1", quoted[1])
    try:
        return unquote(value, errors="strict")
    except UnicodeDecodeError:
        return value
