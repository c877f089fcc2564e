"""Writes the failures on standard input to seen.jsonl and unseen.jsonl. The lines of other languages stay."""

import hashlib
import json
import sys
from pathlib import Path


def part_of(cause: str) -> str:
    return "unseen" if int(hashlib.sha256(cause.encode()).hexdigest(), 16) % 3 == 0 else "seen"


def language_of(failure: dict[str, str]) -> str:
    return failure["cause"].split("/")[0]


new = [json.loads(line) for line in sys.stdin]
languages = {language_of(failure) for failure in new}
for part in ("seen", "unseen"):
    path = Path(__file__).with_name(f"{part}.jsonl")
    old = [json.loads(line) for line in path.read_bytes().splitlines()] if path.exists() else []
    failures = [failure for failure in old if language_of(failure) not in languages]
    failures += [failure for failure in new if part_of(failure["cause"]) == part]
    failures.sort(key=lambda failure: failure["cause"])
    path.write_text("".join(json.dumps(failure, ensure_ascii=False, sort_keys=True) + "\n" for failure in failures))
    print(f"{path.name}: {len(failures)} failures of {len({failure['cause'] for failure in failures})} causes")
