"""The cases of many_clients.py. Each is a script of pgbench, in which `:n` is a random number."""

from dataclasses import dataclass

JOBS = 30_000
SMALL = "jsonb_build_object('customer', :n::int, 'note', repeat('x', 200))"
LARGE = "(SELECT jsonb_agg(md5((:n::int - g)::text)) FROM generate_series(1, 140) g)"
HEADERS = """'{"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}'"""
ORDER = "INSERT INTO orders (customer) VALUES (:n);"
HOT_KEY = "(:n::int % 100)::text"


@dataclass(frozen=True)
class Side:
    """What one system does in a case."""

    setup: list[str]
    script: str


@dataclass(frozen=True)
class Case:
    """The same work for a job table and for queen."""

    name: str
    table: Side
    queen: Side


def table(jobs: int = 0) -> list[str]:
    """Return the statements that create a job table with this many jobs."""
    return [
        "CREATE TABLE job (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, run_at timestamptz DEFAULT now(), "
        "key text, headers jsonb, payload jsonb)",
        "CREATE INDEX ON job (run_at, id)",
        "CREATE UNIQUE INDEX ON job (key) WHERE key IS NOT NULL",
        "CREATE TABLE dead (id bigint PRIMARY KEY, error text, failed_at timestamptz DEFAULT now(), payload jsonb)",
        f"INSERT INTO job (payload) SELECT {SMALL.replace(':n', 'g')} FROM generate_series(1, {jobs}) g",
        *["ANALYZE job"] * (jobs > 0),
    ]


def queue(jobs: int = 20, options: str = "{}") -> list[str]:
    """Return the statements that create a queue with a group, and push this many jobs in batches of 20."""
    payloads = f"ARRAY(SELECT {SMALL.replace(':n', 'g')} FROM generate_series(b, b + 19) g)"
    batches = f"generate_series(1, {jobs // 20}) b, queen.push_many('q', {payloads}) p"
    return [
        f"SELECT queen.configure('q', '{options}')",
        "SELECT count(*) FROM queen.pop('q')",
        f"SELECT count(CASE WHEN p.index = 19 THEN queen.flush() END) FROM {batches}",
    ]


def insert(payload: str = SMALL, key: str = "NULL", headers: str = "NULL") -> str:
    """Return the table's push."""
    return f"INSERT INTO job (payload, key, headers) VALUES ({payload}, {key}, {headers}) ON CONFLICT DO NOTHING;"


def push(payload: str = SMALL, arguments: str = "") -> str:
    """Return queen's push."""
    return f"SELECT status FROM queen.push('q', {payload}{arguments});"


def together(*statements: str) -> str:
    """Return one transaction."""
    return "\n".join(["BEGIN;", *statements, "COMMIT;"])


def with_job(take: str, *statements: str) -> str:
    """Return a script that takes a job and works on it. Finding none spoils the run."""
    return "\n".join([f"{take} \\gset", "\\if :found", *statements, "\\else", "SELECT nextval('misses');", "\\endif"])


NEXT = "SELECT id FROM job WHERE run_at <= now() ORDER BY run_at, id LIMIT 1 FOR UPDATE SKIP LOCKED"
FOUND = "SELECT count(*) AS found, coalesce(max(id), 0) AS id FROM j"
LOCK = f"WITH j AS ({NEXT}) {FOUND}"
LEASE = f"WITH j AS (UPDATE job SET run_at = now() + '1 min' WHERE id = ({NEXT}) RETURNING id) {FOUND}"
DELETE = "DELETE FROM job WHERE id = :id;"
BURY = (
    "WITH j AS (DELETE FROM job WHERE id = :id RETURNING *) "
    "INSERT INTO dead (id, error, payload) SELECT id, 'no answer', payload FROM j;"
)
POP = (
    "SELECT count(*) AS found, coalesce(max(lease_id::text), '') AS lease, "
    "coalesce(max(transaction_id), '') AS message FROM queen.pop('q')"
)
REJECT = "SELECT dlq FROM queen.nack(:lease, :message, 'no answer', status => 'dlq');"
LEASES = [
    "CREATE TABLE lease AS SELECT row_number() OVER () AS n, partition_id, transaction_id, lease_id "
    f"FROM generate_series(1, {JOBS // 100}) b, queen.pop_each('q', batch => 100 + 0 * b)",
    "CREATE INDEX ON lease (n)",
    "ANALYZE lease",
]
ACK_NEXT = (
    "SELECT a.success FROM lease l, queen.ack(partition_id, transaction_id, lease_id => l.lease_id) a "
    "WHERE n = (SELECT nextval('turns'));"
)
PARTITIONS = "SELECT count(queen.push('q', '0', g::text)) FROM generate_series(0, 999) g"

ORDER_AND_INSERT = Side(table(), together(ORDER, insert()))
INSERT_WITH_KEY = Side(table(), insert(key=":n::text"))
BURIAL = Side(table(JOBS), with_job(LEASE, BURY))

CASES = [
    Case("order-and-push", ORDER_AND_INSERT, Side(queue(), together(ORDER, push()))),
    Case(
        "order-and-push-to-1000-partitions",
        ORDER_AND_INSERT,
        Side([*queue(), PARTITIONS], together(ORDER, push(arguments=", (:n::int % 1000)::text"))),
    ),
    Case("order-and-push-in-order", ORDER_AND_INSERT, Side(queue(), together(ORDER, push(arguments=", 'one'")))),
    Case(
        "order-and-push-in-order-overlapping",
        ORDER_AND_INSERT,
        Side(queue(options='{"overlappingPushes": "all"}'), together(ORDER, push(arguments=", 'one'"))),
    ),
    Case("push", Side(table(), insert()), Side(queue(), push())),
    Case("push-with-key", INSERT_WITH_KEY, Side(queue(), push(arguments=", transaction_id => :n::text"))),
    Case("push-with-key-in-order", INSERT_WITH_KEY, Side(queue(), push(arguments=", 'one', :n::text"))),
    Case(
        "push-with-headers",
        Side(table(), insert(headers=HEADERS)),
        Side(queue(), push(arguments=f", headers => {HEADERS}")),
    ),
    Case("push-5-kB", Side(table(), insert(LARGE)), Side(queue(), push(LARGE))),
    Case(
        "ack-and-follow-up",
        Side(table(JOBS), together(with_job(LOCK, insert(), DELETE))),
        Side(queue(JOBS), together(with_job(POP, push(), "SELECT queen.ack_lease(:lease);"))),
    ),
    Case(
        "order-and-duplicate-until-started",
        Side(
            [*table(), "INSERT INTO job (key) SELECT generate_series(0, 99)::text"],
            together(ORDER, insert(key=HOT_KEY)),
        ),
        Side(
            [*queue(), "SELECT count(queen.push('q', '0', transaction_id => g::text)) FROM generate_series(0, 99) g"],
            together(ORDER, push(arguments=f", transaction_id => {HOT_KEY}, unique_until => 'started'")),
        ),
    ),
    Case(
        "order-and-ack-of-a-batch",
        Side(table(JOBS), together(ORDER, "DELETE FROM job WHERE id = (SELECT nextval('turns'));")),
        Side([*queue(JOBS), *LEASES], together(ORDER, ACK_NEXT)),
    ),
    Case("dead-letter-with-copy", BURIAL, Side(queue(JOBS, '{"deadLetterTo": ".dead"}'), with_job(POP, REJECT))),
    Case("dead-letter-below-pause", BURIAL, Side(queue(JOBS, '{"autoPauseCount": 100000}'), with_job(POP, REJECT))),
]
