"""Varies a plain request of each operation with empty, null, extra and differently spelt input.

The release's OpenAPI document names the parameters and keys. Only the variants that the release accepts are recorded.
"""

import copy
import re
from urllib.parse import quote

from shapes import TIMES, Request, dump, load, number, path_of, year_for

MESSAGE = {"partitionId": "<partitionId>", "transactionId": "<transactionId>"}
ACK = {**MESSAGE, "leaseId": "<leaseId>", "status": "completed"}
ITEM = {"queue": "<queue>", "payload": {"n": 1}}
TIMER = {"op": "schedule", "queue": "<queue>", "timerKey": "k", "delayMs": 60000, "txn": "t", "payload": "MQ=="}
FILTER = {"queue": "<queue>"}

# The query and the body of the plain request, by the first pattern that the operation matches. Other operations need
# neither, or get the shortest request of the tests.
PLAIN = [
    (r"GET .*/v1/pop$", "namespace=<namespace>&consumerGroup=<group>", None),
    (r"GET .*/v1/pop/", "consumerGroup=<group>", None),
    (r"(GET|DELETE) .*/(dlq|dlq-signatures|tail)$", "queue=<queue>", None),
    (r"GET .*/messages/find", "id=<transactionId>", None),
    (r"GET .*/messages/life", "partitionId=<partitionId>&offset=0", None),
    (r"GET .*/resources/find", "prefix=s", None),
    (r"GET .*/jobs$", "state=scheduled", None),
    (r"GET .*/jobs/find", "text=sku", None),
    (r"POST .*/push", "", {"items": [ITEM]}),
    (r"POST .*/ack$", "", {**ACK, "consumerGroup": "<group>"}),
    (r"POST .*/ack/batch", "", {"consumerGroup": "<group>", "acknowledgments": [ACK]}),
    (r"POST .*/extend", "", {"seconds": 60}),
    (r"POST .*/transaction", "", {"operations": [{"type": "push", "items": [ITEM]}], "requiredLeases": ["<leaseId>"]}),
    (r"POST .*/timers", "", {"operations": [TIMER]}),
    (r"POST .*/traces", "", {**MESSAGE, "data": {"a": 1}}),
    (r"POST .*/reveal", "", {"partitionId": "<partitionId>", "offset": 0}),
    (r"POST .*/configure", "", {"queue": "<queue>", "options": {"retryLimit": 3}}),
    (r"POST .*/seek", "", {"toEnd": True}),
    (r"POST .*/subscription", "", {"subscriptionTimestamp": "2020-01-01T00:00:00Z"}),
    (r"POST .*/notes", "", {"queue": "<queue>", "group": "<group>", "fingerprint": "<fingerprint>", "note": "n"}),
    (r"POST .*/repair", "", {"payload": 2, "reason": "r"}),
    (r"POST .*/discard", "", {"filter": FILTER, "cause": "test", "note": "n"}),
    (r"POST .*/plans$", "", {"filter": FILTER, "reason": "r", "remediation": "r"}),
    (r"POST .*/widen", "", {"force": True}),
    (r"POST .*/maintenance", "", {"enabled": False}),
    (r"POST .*/notify", "", {"queue": "<queue>"}),
    (r"PUT .*/schedules/", "", {"cron": "0 0 29 2 *", "payload": 1}),
]

EXTRA_PARAMETERS = ["_=1766780000", "unknown=&"]
EXTRA_PARAMETERS_OF_CHANGES = ["dryRun=", "dryRun=false", "dryRun=true", "force=true", "partition=&from=&to="]
EXTRA_PARAMETERS_OF_REMOVALS = ["consumerGroup=", "consumerGroup", "reason=cleanup", "group=other", "queue=<queue>"]
EMPTY_BODIES = ["", "{}", "[]", '""', "null"]
EXTRA_MEMBERS = [{"position": None}, {"position": ""}, {"reason": "cleanup"}, {"dryRun": ""}, {"dryRun": False}]
EXTRA_MEMBERS_OF_REMOVALS = [{"force": True}, {"queue": "<queue>"}, {"consumerGroup": "<group>"}, {"dryRun": None}]
# Keys of a program's own, which resemble those of the operation.
OWN_KEYS = {
    "/configure": {"deadline": 30, "namespaces": ["a"], "tasks": ["a"], "owners": ["a"], "description": "d"},
    "/push": {"transaction_id": 4711, "id": 7, "dry_run": True},
    "/traces": {"dry_run": True},
}

NUMBERS = {"limit", "offset", "minLagSeconds", "minutes", "seconds", "batch", "partitions", "timeout", "leaseSeconds"}
NUMBER_TEXTS = ["60", "60.0", "60.000", "+60", " 60", "0", "undefined"]
DURATIONS = ["1 hour", "PT1H", "01:00:00", "3600", "3600.000", "1 day 12", "1.500 hours"]
TIME_TEXTS = [
    "{year}-12-05T14:00:00Z",
    "{year}-12-05",
    "12/05/{year} 14:00:00",
    "12/25/{year} 14:00:00",
]
# Only for operations that change something, and for one list, because all read times in the same way.
RARE_TIME_TEXTS = [
    "{year}-12-05 14:00:00.123456+01",
    "{year}-12-05T14:00",
    "{year}1205T140000Z",
    "{year}/12/05",
    "12/05/{year}",
    "12-05-{year}",
    "05.12.{year}",
    "{short_year}1225",
    "Dec 5 {year} 2:00 PM",
    "05 Dec {year} 14:00:00 GMT",
    "25/Dec/{year}:14:00:00 +0000",
    "{year}-12-05 14:00:00 Europe/Rome",
    "{year}-12-05 14:00:00 CET-1CEST",
    "{year}-12-05 14:00:00 W-SU",
]


def resolve(document, schema):
    if not isinstance(schema, dict):
        return {}
    while "$ref" in schema:
        target = document
        for part in schema["$ref"].split("/")[1:]:
            target = target[part]
        schema = target
    return schema


def alternatives(document, schema):
    schema = resolve(document, schema)
    parts = [part for kind in ["allOf", "anyOf", "oneOf"] for part in schema.get(kind, [])]
    return [schema, *(one for part in parts for one in alternatives(document, part))]


def spellings(document, operation, name, schema):
    """Returns values for a parameter or a key, as JSON values."""
    schemas = alternatives(document, schema)
    types = str([one.get("type") for one in schemas])
    words = [word for one in schemas for word in one.get("enum", []) if word]
    if name in TIMES:
        is_thorough = not operation.startswith("GET") or operation.endswith(("/dlq/list", "/pop/queue/{queue}"))
        year = year_for(name)
        return [t.format(year=year, short_year=year[2:]) for t in TIME_TEXTS + RARE_TIME_TEXTS * is_thorough]
    if name == "expiresIn":
        return DURATIONS
    if name == "ids":
        return [[], ["<id>"], ["<id>", None], "{<id>}", "<id>"]
    if "boolean" in types or "true" in words:
        return [True, False, "false", 0, "TRUE"]
    if name in NUMBERS or "integer" in types or "number" in types:
        # A waiting read would take that long.
        return [] if name == "wait" else [60, number("60.000"), *NUMBER_TEXTS]
    if name in {"payload", "where"} and "string" in types:
        return ["$.order == 1007", "$.order", "1007", "true"]
    return words


def with_parameter(request, parameter):
    name = parameter.split("=")[0]
    others = [other for other in request.query.split("&") if other and other.split("=")[0] != name]
    return request._replace(query="&".join([*others, parameter]))


def removes(operation):
    return operation.startswith("DELETE") or operation.endswith(("/seek", "/discard"))


def query_variants(document, plain, definition):
    operation = plain.operation
    parameters = list(EXTRA_PARAMETERS)
    if plain.method != "GET":
        parameters += EXTRA_PARAMETERS_OF_CHANGES + EXTRA_PARAMETERS_OF_REMOVALS * removes(operation)
    for known in (resolve(document, parameter) for parameter in definition.get("parameters", [])):
        if known["in"] == "query":
            values = ["", *spellings(document, operation, known["name"], known.get("schema", {}))]
            texts = (value if isinstance(value, str) and "<" not in value else dump(value) for value in values)
            parameters += [f"{known['name']}={quote(text, safe='/:$')}" for text in texts]
    yield from (with_parameter(plain, parameter) for parameter in parameters)
    if plain.query:
        yield plain._replace(query=f"{plain.query}&{plain.query}")


def objects(document, value, schema, path=()):
    """Yields the path of each object of a body that its schema describes, with the schemas of its keys."""
    schemas = alternatives(document, schema)
    if isinstance(value, list) and value:
        items = {"anyOf": [one["items"] for one in schemas if "items" in one]}
        yield from objects(document, value[0], items, (*path, 0))
    elif isinstance(value, dict):
        known = {key: member for one in schemas for key, member in one.get("properties", {}).items()}
        if known or not path:
            yield path, {**{key: {} for key in value}, **known}
        for key in value.keys() & known.keys():
            yield from objects(document, value[key], known[key], (*path, key))


def with_members(request, body, path, members):
    body = target = copy.deepcopy(body)
    for step in path:
        target = target[step]
    # These keys replace another way to select.
    for key, replaced in [("timestamp", "toEnd"), ("ids", "filter")]:
        if members.get(key):
            target.pop(replaced, None)
    target.update(members)
    return request._replace(body=dump(body))


def body_variants(document, plain, definition):
    operation, body = plain.operation, load(plain.body or "{}")
    yield from (plain._replace(body=text) for text in EMPTY_BODIES)
    content = resolve(document, definition.get("requestBody", {})).get("content", {})
    own_keys = next((keys for end, keys in OWN_KEYS.items() if operation.endswith(end)), {})
    for path, known in objects(document, body, content.get("application/json", {}).get("schema", {})):
        changes = EXTRA_MEMBERS + [{key: value} for key, value in own_keys.items()]
        changes += EXTRA_MEMBERS_OF_REMOVALS * (removes(operation) and not path)
        if in_snake_case := [re.sub("[A-Z]", lambda c: "_" + c[0].lower(), key) for key in known if not key.islower()]:
            changes.append({in_snake_case[0]: None})
        for key, schema in known.items():
            changes += [{key: value} for value in [None, "", *spellings(document, operation, key, schema)]]
        yield from (with_members(plain, body, path, members) for members in changes)
    if plain.method == "DELETE" and "/consumer-groups/" in operation:
        for query in ["", "deleteMetadata=true"]:
            yield plain._replace(query=query, body=dump({"deleteMetadata": True}))


def plain_request(operation, of_tests):
    for pattern, query, body in PLAIN:
        if re.match(pattern, operation):
            return Request(operation, path_of(operation), query, "" if body is None else dump(body))
    accepted = [request for request in of_tests if request.operation == operation]
    shortest = min(accepted, key=lambda request: len(str(request)), default=Request(operation, path_of(operation)))
    return shortest if shortest.body.startswith("{") else shortest._replace(body="")


def variants(document, operation, accepted_of_tests):
    method, template = operation.split()
    definition = document["paths"][template][method.lower()]
    plain = plain_request(operation, accepted_of_tests)
    yield plain
    yield from query_variants(document, plain, definition)
    if method != "GET":
        yield from body_variants(document, plain, definition)
