"""Records which HTTP requests a release accepts, and replays them against today's sidecar.

  record FOLDER --program FILE --psql FILE --requests FILE   writes FOLDER/http.jsonl.gz; ../record-http.sh calls this
  replay FOLDER --program FILE --psql FILE                   fails unless FOLDER/differences/http.txt lists each difference

PGHOST, PGPORT and PGUSER name a superuser of a cluster without queen's background worker.

The first line of a recording has the operations of the release. Each other line has an accepted request (operation, path,
query and body), the status of its answer, and the keys of its answer.
"""

import argparse
import gzip
import json
import sys
from pathlib import Path

from answers import Answer, differences, play
from server import running
from shapes import Request, from_tests
from variants import variants

RECORDING = "http.jsonl.gz"
LIST = "differences/http.txt"


def run(options, requests):
    with running(options.program, options.psql, options.database) as server:
        return play(server, requests)


def accepted(answers):
    return {request: answer for request, answer in answers.items() if answer.status < 400}


def unanswered(operations, recorded):
    covered = {request.operation for request in recorded}
    return [f"{operation} -> has no accepted request" for operation in operations if operation not in covered]


def record(options):
    file = options.folder / RECORDING
    if file.exists():
        return f"{file} exists, and a release's recording never changes"
    with running(options.program, options.psql) as server:
        document = server.send("GET", "/openapi.json")[1]
    operations = sorted(f"{method.upper()} {path}" for path, item in document["paths"].items() for method in item)
    shapes = from_tests(options.requests, operations)
    of_tests = accepted(run(options, shapes))
    varied = {request for operation in operations for request in variants(document, operation, of_tests)}
    first = accepted(run(options, varied | set(of_tests)))
    # A replay sends only the accepted requests, so this run does the same.
    second = run(options, first)
    stable = {
        request: Answer(answer.status, answer.keys & second[request].keys)
        for request, answer in first.items()
        if answer.status == second[request].status
    }
    rows = [operations, *([*request, answer.status, sorted(answer.keys)] for request, answer in sorted(stable.items()))]
    text = "".join(json.dumps(row, separators=(",", ":")) + "\n" for row in rows)
    options.folder.mkdir(parents=True, exist_ok=True)
    file.write_bytes(gzip.compress(text.encode(), mtime=0))
    print(
        f"{file}: {len(stable)} requests for {len(operations)} operations. The release accepted {len(of_tests)} of"
        f" {len(shapes)} shapes of its tests, and {len(varied & set(first))} of {len(varied)} variants;"
        f" {len(first) - len(stable)} were left out because their status varied."
    )
    if lines := unanswered(operations, stable):
        advice = "Give each a scene in scenes.py, remove the file and record again."
        return "\n".join([*lines, advice])


def listed_differences(file):
    text = file.read_text() if file.exists() else ""
    return {line for line in text.split("\n") if line and not line.startswith("# ")}


def replay(options):
    listed = listed_differences(options.folder / LIST)
    operations, *rows = map(json.loads, gzip.decompress((options.folder / RECORDING).read_bytes()).splitlines())
    recorded = {Request(*request): Answer(status, frozenset(keys)) for *request, status, keys in rows}
    found = differences(recorded, run(options, recorded))
    found.update(dict.fromkeys(unanswered(operations, recorded), ""))
    print(f"{options.folder.name}: {len(recorded)} requests for {len(operations)} operations, {len(found)} differences")
    report = []
    if new := sorted(found.keys() - listed):
        report.append(
            f"Mend these {len(new)} differences, or name the upgrade step of each paragraph in {options.folder / LIST}:"
        )
        for error in sorted({found[line] for line in new}):
            report += ["", f"# ({error or 'no error'})", *(line for line in new if found[line] == error)]
    if gone := sorted(listed - found.keys()):
        report += [
            "",
            f"Remove these {len(gone)} lines from {options.folder / LIST}, because they do not occur:",
            *gone,
        ]
    return "\n".join(report) or None


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["record", "replay"])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--program", required=True)
    parser.add_argument("--psql", required=True)
    parser.add_argument("--requests", type=Path)
    parser.add_argument("--database", help="for replay: a database with the extension, and a login of its name")
    options = parser.parse_args()
    if options.command == "record" and not options.requests:
        parser.error("record needs --requests")
    sys.exit(record(options) if options.command == "record" else replay(options))
