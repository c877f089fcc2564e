"""The same work for queen and for a job table, as scripts of pgbench."""

import json
import random
from dataclasses import dataclass

ORDER = "INSERT INTO orders (customer) VALUES (:n);"
INSERT = "INSERT INTO job (payload) VALUES (:payload) RETURNING id;"
KEYED = "INSERT INTO job (payload, key) VALUES (:payload, :n) ON CONFLICT DO NOTHING RETURNING id;"
OLDEST = "SELECT id FROM job WHERE run_at <= now() ORDER BY run_at, id LIMIT 1 FOR UPDATE SKIP LOCKED"
FOUND = "SELECT count(*) AS found, max(payload::text) AS body"
LOCK = f"WITH j AS ({OLDEST.replace('id', 'id, payload', 1)}) {FOUND}, max(id) AS id FROM j"
LEASE = f"WITH j AS (UPDATE job SET run_at = now() + '1 min' WHERE id = ({OLDEST}) RETURNING *) {FOUND}, max(id) AS id FROM j"
DELETE = "DELETE FROM job WHERE id = :id;"
KEEP = "WITH j AS (DELETE FROM job WHERE id = :id RETURNING id) INSERT INTO result SELECT id, '[1200]' FROM j;"
POP = f"{FOUND}, max(lease_id::text) AS lease, max(transaction_id) AS message FROM queen.pop('q')"
ACK, RESULT = (
    "SELECT queen.ack_lease(:lease);",
    "SELECT success FROM queen.ack_with_result(:lease, :message, '[1200]');",
)

WAIT_ANY = "CALL queen.wait_any('{q,other}', NULL, 1000);"


@dataclass(frozen=True)
class Side:
    """What one system does in a case. The scripts are pgbench's, and `:n` is a random number."""

    setup: list[str]
    script: str
    worker: str = ""


@dataclass(frozen=True)
class Case:
    """The same work for a job table and for queen. The transactions of `workers` are not counted."""

    name: str
    clients: int
    table: Side
    queen: Side
    options: tuple[str, ...] = ("-M", "prepared")
    size: int = 256
    standby: bool = False
    workers: int = 0


def document(size: int, chance: random.Random) -> str:
    """Return varied JSON of about this many bytes."""
    words = "red green blue small large steel wooden chair table lamp shelf for with garden office kitchen".split()
    lines = [
        {
            "sku": f"{chance.getrandbits(64):016x}",
            "cents": chance.randrange(99999),
            "text": " ".join(chance.choices(words, k=12)),
        }
        for _ in range(size // 125)
    ]
    return json.dumps({"lines": lines})


def table(jobs: int = 0, keys: bool = False) -> list[str]:
    """Return the statements that create a job table with this many jobs."""
    return [
        "CREATE TABLE job (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, run_at timestamptz DEFAULT now(), key text, payload jsonb)",
        "CREATE INDEX ON job (run_at, id)",
        *["CREATE UNIQUE INDEX ON job (key)"] * keys,
        "CREATE TABLE result (id bigint PRIMARY KEY, result jsonb)",
        f"INSERT INTO job (payload) SELECT payload FROM generate_series(1, {jobs}) g JOIN sample ON n = g % (SELECT count(*) FROM sample)",
        "ALTER DATABASE bench SET enable_seqscan = off",
        "ALTER DATABASE bench SET enable_bitmapscan = off",
    ]


def queue(jobs: int = 0, batch: int = 1, options: str = "{}", groups: int = 1) -> list[str]:
    """Return the statements that create a queue whose groups have read a message, and push jobs in batches."""
    names = f"(SELECT '__QUEUE_MODE__' UNION SELECT 'g' || generate_series(2, {groups})) g(name)"
    return [
        f"SELECT queen.configure('q', '{options}'), queen.push('q', '0')",
        f"SELECT count(*) FROM {names}, queen.pop('q', name, auto_ack => true, subscription_mode => 'all')",
        "SELECT count(*) FROM queen.pop('other')",
        f"DO $$DECLARE p jsonb[] := ARRAY(SELECT payload FROM sample LIMIT {batch}); BEGIN "
        f"FOR i IN 1..{jobs // batch} LOOP PERFORM queen.push_many('q', p); COMMIT; END LOOP; END$$",
    ]


def together(*statements: str) -> str:
    """Return one transaction."""
    return "\n".join(["BEGIN;", *statements, "COMMIT;"])


def with_job(take: str, *statements: str, otherwise: str = "SELECT nextval('misses');") -> str:
    """Return a script that takes a job and works on it."""
    return "\n".join([f"{take} \\gset", "\\if :found", *statements, "\\else", otherwise, "\\endif"])


def push(arguments: str = "") -> str:
    """Return queen's push."""
    return f"SELECT message_id FROM queen.push('q', :payload{arguments});"


def samples(size: int = 256) -> str:
    """Return the statement that fills the table of payloads."""
    chance = random.Random(1)
    rows = (f"({n}, '{document(size, chance)}')" for n in range(min(1000, 1_000_000 // size)))
    return f"INSERT INTO sample VALUES {', '.join(rows)}"


def rarer_cases() -> list[Case]:
    """Return the cases with duplicates, dead letters and acknowledgments of a batch."""
    hot, keys = "(:n::int % 100)::text", "FROM generate_series(0, 99) g"
    bury = "WITH j AS (DELETE FROM job WHERE id = :id RETURNING *) INSERT INTO result SELECT id, payload FROM j;"
    burial = Side(table(80_000), with_job(LEASE, bury))
    reject = with_job(POP, "SELECT dlq FROM queen.nack(:lease, :message, 'no answer', status => 'dlq');")
    # A thousand causes, so that each stays below the limit. Fingerprints ignore digits.
    cause = "'no answer from ' || translate((:n::int % 1000)::text, '0123456789', 'ghijklmnop')"
    reject_variously = with_job(POP, f"SELECT dlq FROM queen.nack(:lease, :message, {cause}, status => 'dlq');")
    leases = [
        "CREATE TABLE lease AS SELECT row_number() OVER () AS n, partition_id, transaction_id, lease_id "
        "FROM generate_series(1, 600) b, queen.pop_each('q', batch => 100 + 0 * b, lease_seconds => 3600)",
        "CREATE INDEX ON lease (n)",
        "ANALYZE lease",
    ]
    ack_next = (
        "SELECT count(*) AS found FROM lease l, queen.ack(partition_id, transaction_id, lease_id => l.lease_id) a "
        "WHERE a.success AND n = (SELECT nextval('turns'))"
    )
    delete_next = (
        "WITH j AS (DELETE FROM job WHERE id = (SELECT nextval('turns')) RETURNING 1) SELECT count(*) AS found FROM j"
    )
    conflict = Side(
        [*table(keys=True), f"INSERT INTO job (key) SELECT g {keys}"], together(ORDER, KEYED.replace(":n", hot))
    )
    originals = [*queue(), f"SELECT count(queen.push('q', '0', NULL, g::text)) {keys}"]
    started, settled = (push(f", NULL, {hot}, unique_until => '{until}'") for until in ("started", "settled"))
    return [
        Case("order-duplicate", 16, conflict, Side(originals, together(ORDER, started))),
        Case("order-duplicate-settled", 16, conflict, Side(originals, together(ORDER, settled))),
        Case(
            "order-ack-of-batch",
            16,
            Side(table(120_000), together(ORDER, with_job(delete_next))),
            Side([*queue(60_000, 20), *leases], together(ORDER, with_job(ack_next))),
        ),
        Case("dead-letter-with-copy", 16, burial, Side(queue(80_000, 20, '{"deadLetterTo": ".dead"}'), reject)),
        Case(
            "dead-letter-below-pause", 16, burial, Side(queue(80_000, 20, '{"autoPauseCount": 100}'), reject_variously)
        ),
    ]


def cases() -> list[Case]:
    """Return all cases, those with a standby last."""

    def fan_out(groups: int) -> Case:
        rows = f"INSERT INTO job (payload) SELECT :payload FROM generate_series(1, {groups});"
        return Case(f"push-{groups}-groups", 16, Side(table(), rows), Side(queue(groups=groups), push()))

    def apart(batch: int, jobs: int = 100_000, end: tuple[str, str] = (DELETE, ACK)) -> tuple[Side, Side]:
        return Side(table(jobs), with_job(LEASE, end[0])), Side(queue(jobs, batch), with_job(POP, end[1]))

    def once(*work: str) -> tuple[Side, Side]:
        locks, pops = together(with_job(LOCK, *work, DELETE)), together(with_job(POP, *work, ACK))
        return Side(table(80_000), locks), Side(queue(80_000), pops)

    def waiting(call: str, script: str = "{}") -> tuple[Side, Side]:
        polls, waits = with_job(LEASE, DELETE, otherwise="\\sleep 100 ms"), with_job(POP, ACK, otherwise=call)
        return Side(table(), script.format(INSERT), polls), Side(queue(), script.format(push()), waits)

    without_overlap = Side(queue(options='{"overlappingPushes": "none"}'), together(ORDER, push(", 'one'")))
    with_key = Side(table(keys=True), KEYED)
    of_group = POP.replace("'q'", "'q', nullif('g' || :client_id::int % 10 + 1, 'g1')")
    partitions = "SELECT count(queen.push('q', '0', g::text)) FROM generate_series(0, 999) g"
    rarely = ORDER + "\n\\if :n % 50 = 0\n{}\n\\endif"
    inserts, orders = Side(table(), INSERT), Side(table(), together(ORDER, INSERT))
    alone, with_order = (inserts, Side(queue(), push())), (orders, Side(queue(), together(ORDER, push())))
    in_order = (orders, Side(queue(), together(ORDER, push(", 'one'"))))
    trip = (
        Side(table(100), f"{INSERT}\n{with_job(LEASE, DELETE)}"),
        Side(queue(100), f"{push()}\n{with_job(POP, ACK)}"),
    )
    return [
        Case("push-1", 1, *alone),
        Case("push-16", 16, *alone),
        Case("order-push-16", 16, *with_order),
        Case("order-push-64", 64, *with_order),
        Case("push-16-partitions", 16, inserts, Side(queue(), push(", (:n::int % 16)::text"))),
        Case("keyed-ordered", 16, with_key, Side(queue(), push(", 'one', :n"))),
        Case("keyed-ordered-4", 4, with_key, Side(queue(), push(", 'one', :n"))),
        Case("keyed", 16, with_key, Side(queue(), push(", NULL, :n"))),
        Case(
            "order-push-1000-partitions",
            16,
            orders,
            Side([*queue(), partitions], together(ORDER, push(", (:n::int % 1000)::text"))),
        ),
        Case("order-push-ordered", 16, *in_order),
        Case("order-push-ordered-without-overlap", 16, orders, without_overlap),
        Case("push-unprepared", 4, *alone, options=("-M", "extended")),
        Case("push-new-connection", 2, *alone, options=("-M", "extended", "-C", "-j", "2")),
        Case("push-encrypted", 16, inserts, Side(queue(options='{"encryptionEnabled": true}'), push())),
        fan_out(10),
        fan_out(50),
        Case("push-10-kB", 16, *alone, size=10_000),
        Case("push-10-kB-ordered", 16, inserts, Side(queue(), push(", 'one'")), size=10_000),
        Case("push-pop-100-kB", 16, *trip, size=100_000),
        Case("pop-64", 64, *apart(1)),
        Case("pop-64-of-batches", 64, *apart(1000)),
        Case("pop-10-kB-of-batches", 16, *apart(100, 50_000), size=10_000),
        Case("pop-in-transaction-64", 64, *once(ORDER)),
        Case("pop-and-work-200", 200, *once("\\sleep 50 ms", ORDER)),
        Case("pop-10-groups", 40, apart(1)[0], Side(queue(12_000, groups=10), with_job(of_group, ACK))),
        Case("pop-and-follow-up", 16, once(INSERT)[0], once(push())[1]),
        Case("result", 16, *apart(1, end=(KEEP, RESULT))),
        Case("result-of-batches", 16, *apart(1000, end=(KEEP, RESULT))),
        Case("wait-64", 1, *waiting("CALL queen.wait('q', NULL, 1000);"), workers=64),
        Case("wait-any-64", 1, *waiting(WAIT_ANY), workers=64),
        Case("orders-beside-wait-any-64", 4, *waiting(WAIT_ANY, rarely), workers=64),
        *rarer_cases(),
        Case("standby-push-16", 16, *alone, standby=True),
        Case("standby-order-push-64", 64, *with_order, standby=True),
        Case("standby-order-push-ordered", 16, *in_order, standby=True),
        Case("standby-order-push-ordered-without-overlap", 16, orders, without_overlap, standby=True),
    ]
