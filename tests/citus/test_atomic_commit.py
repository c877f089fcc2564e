"""Which transactions get two-phase commit, which are refused without the table for it, and which need neither."""

import contextlib
import itertools
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import psycopg
import pytest
from nodes import Citus, block, citus

from tests.databases.move import wait_for

SETUP = " ".join(["DROP SCHEMA IF EXISTS queen_citus CASCADE;", *block("CREATE SCHEMA queen_citus").split()])
FINDING = "SELECT statement FROM queen.checkup() WHERE kind = 'citus_not_atomic'"
NUMBERS = itertools.count(1)

# Each case has its own number `{n}`, for its row and its queue.
WRITE = "INSERT INTO payment VALUES ('{customer}', {n})"
READ = "SELECT count(*) FROM payment"
PUSH = "SELECT queen.push('q{n}', '1')"
POP = "SELECT queen.pop('ready{n}', 'g')"
ACK = "SELECT queen.ack_lease(lease_id) FROM queen.pop('ready{n}', 'g')"
MARK = "SELECT queen.process_once('g', gen_random_uuid())"
ON_NODE = f"SELECT on_node('{{customer}}', $${WRITE} RETURNING 1$$, NULL)"


@dataclass
class Case:
    """Transactions of the login `shop` on one host. Their customer is on the first node."""

    cluster: Citus
    host: str = "coordinator"

    def __post_init__(self) -> None:
        self.number = next(NUMBERS)
        self.notices: list[str] = []
        own = "SELECT c FROM generate_series(1, 99) n, concat('c', n) c WHERE is_on_this_node(c) LIMIT 1"
        [(self.customer,)] = self.cluster.sql(own, "node1")
        for statement in ["SELECT queen.configure('q{n}')", "SELECT queen.push('ready{n}', '1')"]:
            self.cluster.sql(self.fill(statement), self.host)

    def fill(self, statement: str) -> str:
        return statement.format(customer=self.customer, n=self.number)

    @contextlib.contextmanager
    def connect(self) -> Iterator[psycopg.Connection]:
        options = "-c citus.log_remote_commands=on"
        with psycopg.connect(self.cluster.url(self.host), autocommit=True, options=options) as connection:
            connection.add_notice_handler(lambda notice: self.notices.append(notice.message_primary or ""))
            yield connection

    def run(self, *statements: str) -> None:
        with self.connect() as connection:
            for statement in statements:
                connection.execute(self.fill(statement))

    def run_as_pipeline(self, *statements: str) -> None:
        with self.connect() as connection, connection.pipeline():
            for statement in statements:
                connection.execute(self.fill(statement))

    def has_seen(self, text: str) -> bool:
        return any(text in notice for notice in self.notices)

    def has_prepared(self) -> bool:
        return self.has_seen("issuing PREPARE TRANSACTION")

    def rows(self) -> int:
        return self.cluster.sql(self.fill("SELECT count(*) FROM payment WHERE number = {n}"))[0][0]

    def messages(self) -> int:
        return self.cluster.sql(self.fill("SELECT count(*) FROM queen.messages('q{n}')"), self.host)[0][0]


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[Citus]:
    with citus(2) as cluster:
        cluster.psql(block("CREATE FUNCTION on_node"))
        cluster.sql("CREATE TABLE plain (n bigint); GRANT ALL ON plain TO shop")
        for host in ["coordinator", *cluster.nodes]:
            cluster.sql("SELECT queen.grant('push, consume, declare', '*', 'shop')", host)
        yield cluster


@pytest.fixture
def with_table(shared_cluster: Citus) -> Citus:
    if not shared_cluster.sql("SELECT to_regclass('queen_citus.two_phase')")[0][0]:
        shared_cluster.psql(SETUP)
    return shared_cluster


@pytest.fixture
def without_table(shared_cluster: Citus) -> Citus:
    shared_cluster.sql("DROP SCHEMA IF EXISTS queen_citus CASCADE")
    return shared_cluster


def in_block(*statements: str) -> list[str]:
    return ["BEGIN", *statements, "COMMIT"]


def in_trigger(*statements: str) -> list[str]:
    body = "; ".join(statements).replace("SELECT", "PERFORM")
    return [
        "CREATE TEMP TABLE source ()",
        f"CREATE FUNCTION pg_temp.pay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NULL; END $$",
        "CREATE TRIGGER pay AFTER INSERT ON source EXECUTE FUNCTION pg_temp.pay()",
        "INSERT INTO source DEFAULT VALUES",
    ]


CHANGES_OF_BOTH = {
    "write and push": in_block(WRITE, PUSH),
    "push and write": in_block(PUSH, WRITE),
    "flushed push": in_block(PUSH, "SELECT queen.flush()", WRITE),
    "delayed push": in_block(WRITE, "SELECT queen.push('q{n}', '1', delay => '1 hour')"),
    "acknowledgment": in_block(WRITE, ACK),
    "mark": in_block(MARK, WRITE),
    "distributed function": in_block(ON_NODE, PUSH),
    "write in a CTE": in_block(f"WITH w AS ({WRITE} RETURNING 1) SELECT * FROM w", PUSH),
    "released savepoint": in_block("SAVEPOINT a", WRITE, "RELEASE a", "SAVEPOINT b", "ROLLBACK TO b", PUSH),
    "later write rolled back": in_block(WRITE, "SAVEPOINT a", WRITE.replace("{n}", "-{n}"), "ROLLBACK TO a", PUSH),
    "read-only at the end": in_block(WRITE, PUSH.replace("q{n}", "ready{n}"), "SET TRANSACTION READ ONLY"),
    "repeatable read": ["BEGIN ISOLATION LEVEL REPEATABLE READ", WRITE, PUSH, "COMMIT"],
    "serializable": ["BEGIN ISOLATION LEVEL SERIALIZABLE", WRITE, PUSH, "COMMIT"],
    "no local execution": in_block("SET LOCAL citus.enable_local_execution = off", WRITE, PUSH),
    "one query string": [f"{WRITE}; {PUSH}"],
    "DO block": [f"DO $$ BEGIN {WRITE}; {PUSH.replace('SELECT', 'PERFORM')}; END $$"],
    "function": [
        f"CREATE FUNCTION pg_temp.pay() RETURNS void LANGUAGE sql AS $${WRITE}; {PUSH}$$",
        "SELECT pg_temp.pay()",
    ],
    "trigger that pushes first": in_trigger(PUSH, WRITE),
    "push on a CTE's rows": [f"WITH w AS ({WRITE} RETURNING number) {PUSH} FROM w"],
    "push among the values": [WRITE.replace("{n}", "{n} + 0 * length((queen.push('q{n}', '1')).status)")],
}
NEIGHBOURS = {
    "push": [PUSH],
    "push and plain table": in_block("INSERT INTO plain VALUES (1)", PUSH),
    "push and reads": in_block(READ, PUSH, f"{READ} WHERE customer = '{{customer}}' AND false"),
    "push and a read with a subquery": in_block(f"WITH r AS MATERIALIZED ({READ}) SELECT * FROM r, r s", PUSH),
    "push and a copy into a plain table": in_block(f"INSERT INTO plain {READ}", PUSH),
    "push and EXPLAIN": in_block(f"EXPLAIN {WRITE}", PUSH),
    "write": in_block(WRITE),
    "write after a transaction with a push": [PUSH, *in_block(WRITE)],
    "push after a transaction with a write": [*in_block(WRITE), *in_block(READ, PUSH)],
    "push after a rolled back write": ["BEGIN", WRITE, "ROLLBACK", *in_block(READ, PUSH)],
    "write and pop": [ACK, *in_block(WRITE, POP)],
    "write rolled back": in_block("SAVEPOINT a", "SAVEPOINT b", WRITE, "RELEASE b", "ROLLBACK TO a", PUSH),
    "push rolled back": in_block(WRITE, "SAVEPOINT a", PUSH, "ROLLBACK TO a"),
    "read-only": ["BEGIN READ ONLY", READ, "SELECT queen.has_work('q{n}')", "COMMIT"],
    "push through on_node": in_block(WRITE, f"SELECT on_node('{{customer}}', $${PUSH}$$, NULL)"),
    "push and write in one call of on_node": [ON_NODE.replace("$$INSERT", f"$${PUSH}; INSERT")],
}


@pytest.mark.parametrize("name", CHANGES_OF_BOTH)
def test_a_change_of_a_queue_and_of_another_node_uses_two_phase_commit(with_table: Citus, name: str) -> None:
    case = Case(with_table)
    case.run(*CHANGES_OF_BOTH[name])
    assert case.has_prepared()
    assert case.rows() == 1


@pytest.mark.parametrize("name", CHANGES_OF_BOTH)
def test_without_the_table_it_is_refused_before_any_commit(without_table: Citus, name: str) -> None:
    case = Case(without_table)
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="needs the table"):
        case.run(*CHANGES_OF_BOTH[name])
    assert (case.rows(), case.messages()) == (0, 0)


@pytest.mark.parametrize("table", ["without_table", "with_table"])
def test_other_transactions_commit_as_without_queen(request: pytest.FixtureRequest, table: str) -> None:
    cluster = request.getfixturevalue(table)
    for name, statements in NEIGHBOURS.items():
        case = Case(cluster)
        case.run(*statements)
        assert not case.has_prepared(), name
        assert not case.has_seen("not atomic"), name


def test_the_error_and_the_checkup_have_the_statements_of_the_guide(without_table: Citus) -> None:
    case = Case(without_table)
    with pytest.raises(psycopg.Error) as refusal:
        case.run(*in_block(WRITE, PUSH))
    assert (refusal.value.diag.message_hint or "").endswith(SETUP)
    assert [without_table.sql(FINDING, host) for host in ["coordinator", "node1"]] == [[(SETUP,)], []]
    without_table.psql(SETUP)
    assert without_table.sql(FINDING) == []
    case.run(*in_block(WRITE, PUSH))
    assert (case.rows(), case.messages()) == (1, 1)


@pytest.mark.parametrize("owned", ["SCHEMA queen_citus", "TABLE queen_citus.two_phase"])
def test_a_table_that_an_ordinary_role_controls_is_not_used(with_table: Citus, owned: str) -> None:
    with_table.sql(f"ALTER {owned} OWNER TO shop")
    with pytest.raises(psycopg.Error, match="needs the table"):
        Case(with_table).run(*in_block(WRITE, PUSH))
    assert with_table.sql(FINDING) == [(SETUP,)]
    with_table.psql(SETUP)
    Case(with_table).run(*in_block(WRITE, PUSH))


def test_a_transaction_that_writes_a_local_table_of_citus_needs_no_other(without_table: Citus) -> None:
    without_table.psql("""CREATE TABLE two_phase (); SELECT citus_add_local_table_to_metadata('two_phase');
                          GRANT DELETE ON two_phase TO shop""")
    case = Case(without_table)
    case.run(*in_block("DELETE FROM two_phase", WRITE, PUSH))
    assert case.has_prepared()


def test_a_node_commits_its_own_rows_without_the_table_and_refuses_those_of_others(without_table: Citus) -> None:
    case = Case(without_table, "node1")
    case.run(*in_block(WRITE.replace("{n}", "-{n}"), ACK))
    # Citus keeps the local plan of a statement that has run several times.
    case.run(
        "PREPARE write(text, int) AS INSERT INTO payment VALUES ($1, $2) ON CONFLICT DO NOTHING",
        *in_block("EXECUTE write('{customer}', -{n})", MARK) * 8,
    )
    case.run_as_pipeline(PUSH, WRITE)
    assert not case.has_seen("issuing")
    with pytest.raises(psycopg.Error, match="needs the table"):
        Case(without_table, "node2").run(*in_block(WRITE, ACK))


@pytest.mark.parametrize("write", [WRITE, ON_NODE])
def test_a_node_uses_two_phase_commit_for_the_rows_of_another(with_table: Citus, write: str) -> None:
    case = Case(with_table, "node2")
    case.run(*in_block(READ, write, ACK, MARK))
    assert case.has_prepared()
    assert case.rows() == 1


def test_a_pipeline_that_pushes_first_is_atomic(with_table: Citus) -> None:
    case = Case(with_table)
    with pytest.raises(psycopg.errors.DivisionByZero):
        case.run_as_pipeline(PUSH, WRITE, "SELECT 1 / 0")
    assert (case.rows(), case.messages()) == (0, 0)
    case.run_as_pipeline(PUSH, WRITE)
    assert case.has_prepared()
    assert (case.rows(), case.messages()) == (1, 1)


def test_a_write_that_has_committed_before_its_push_keeps_the_message_and_is_warned(without_table: Citus) -> None:
    pipeline, trigger, function = Case(without_table), Case(without_table), Case(without_table)
    pipeline.run_as_pipeline(WRITE, PUSH)
    trigger.run(*in_trigger(WRITE, PUSH))
    function.run_as_pipeline(PUSH, ON_NODE)
    for case in [pipeline, trigger, function]:
        assert case.has_seen("not atomic")
        assert (case.rows(), case.messages()) == (1, 1)


def test_citus_refuses_to_prepare_a_push_with_a_distributed_write_but_not_one_without(with_table: Citus) -> None:
    case = Case(with_table)
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="cannot use 2PC"):
        case.run("BEGIN", WRITE, PUSH, "PREPARE TRANSACTION 'own'")
    assert (case.rows(), case.messages()) == (0, 0)
    case.run("BEGIN", PUSH, "PREPARE TRANSACTION 'own'", "COMMIT PREPARED 'own'")
    assert case.messages() == 1


@pytest.mark.parametrize("interrupt", ["pg_cancel_backend", "pg_terminate_backend"])
def test_an_interrupt_while_queen_waits_for_the_table_stores_nothing(with_table: Citus, interrupt: str) -> None:
    case = Case(with_table)
    waiting = "FROM pg_stat_activity WHERE query = 'COMMIT' AND wait_event_type = 'Lock'"
    with ThreadPoolExecutor(1) as thread, psycopg.connect(with_table.url(user="postgres")) as holder:
        holder.execute("LOCK queen_citus.two_phase")
        commit = thread.submit(case.run, "SET lock_timeout = '60s'", *in_block(WRITE, PUSH))
        wait_for("the commit waits", lambda: commit.done() or with_table.sql(f"SELECT {interrupt}(pid) {waiting}"))
        assert isinstance(commit.exception(), psycopg.OperationalError)
    assert (case.rows(), case.messages()) == (0, 0)


def test_a_session_continues_after_a_refusal(without_table: Citus) -> None:
    case = Case(without_table)
    with case.connect() as connection:
        with pytest.raises(psycopg.Error, match="needs the table"):
            connection.execute(case.fill(f"{WRITE}; {PUSH}"))
        assert connection.execute("SELECT current_user").fetchall() == [("shop",)]
        connection.execute(case.fill(f"{READ}; {PUSH}"))
    assert (case.rows(), case.messages()) == (0, 1)


def test_a_lock_timeout_in_the_commit_of_a_single_node_arrives_as_a_warning(with_table: Citus) -> None:
    case = Case(with_table)
    with psycopg.connect(with_table.url("node1")) as holder:
        holder.execute(case.fill(f"{PUSH}; SELECT queen.flush()"))
        shorten = "SELECT on_node('{customer}', $$SELECT set_config('lock_timeout', '50ms', true)$$, NULL)"
        with pytest.raises(psycopg.errors.InternalError_, match="could not commit transaction for shard"):
            case.run(*in_block(WRITE, shorten, f"SELECT on_node('{{customer}}', $${PUSH}$$, NULL)"))
    assert case.has_seen("lock timeout")
    assert case.rows() == 0
