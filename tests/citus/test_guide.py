"""Runs docs/guides/citus.md on a coordinator and two nodes."""

import contextlib
import json
import os
import re
import subprocess
import textwrap
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest
from nodes import ROOT, block, citus
from psycopg.rows import dict_row
from queen_jobs import cancel, hooks, publish, seal_flow

from tests.databases.move import cluster_sh, stop, wait_for

PROGRAM = block("def pay(")
WORK_LEFT = textwrap.dedent(re.search(" *database='[^`]*", (ROOT / "docs/guides/several-servers.md").read_text())[0])
CUSTOMERS = [f"customer-{n}" for n in range(24)]
# A commit waits this long before it writes its record. Without that, few crashes fall between the commits of two servers.
SLOW_COMMITS = ["commit_delay=15000", "commit_siblings=0"]
FINDING = "SELECT statement FROM queen.checkup() WHERE kind = 'citus_not_atomic'"


def set_up_nodes(cluster, program=PROGRAM):
    cluster.psql(block("CREATE FUNCTION on_node"))
    cluster.psql(block("refuse_queues"))
    return cluster.load(program)


def check_before_removal(cluster, node):
    check = WORK_LEFT.replace("host=db2 dbname=shop5", cluster.url(node, "postgres"))
    return cluster_sh(f"PATH=$bin:$PATH\n{check}").splitlines()


def count_moved_keys_with_work(cluster):
    return sum(int(line.split("|")[1]) for line in cluster.psql(block("queen.group_position")))


@contextlib.contextmanager
def payments(cluster, pay, producers=8):
    """Pays for all customers until the block ends. Each customer's numbers have no gap."""
    ended = threading.Event()

    def produce(customers):
        number = 0
        while not ended.is_set():
            with contextlib.suppress(psycopg.Error), psycopg.connect(cluster.url(), autocommit=True) as connection:
                while not ended.wait(0.02):
                    pay(connection, customers[number % len(customers)], number // len(customers))
                    number += 1
            time.sleep(0.1)

    with ThreadPoolExecutor(producers) as threads:
        running = [threads.submit(produce, CUSTOMERS[n::producers]) for n in range(producers)]
        try:
            yield
        finally:
            ended.set()
            for producer in running:
                producer.result()


def wait_for_more(cluster, table, rows):
    def count():
        with contextlib.suppress(psycopg.Error):
            return cluster.sql(f"SELECT count(*) FROM {table}")[0][0]

    wait_for("the cluster answers", lambda: count() is not None)
    goal = count() + rows
    wait_for(f"{table} has more rows", lambda: (count() or 0) >= goal)


def ledger(cluster):
    """Returns the numbers of payments, of those without a booking, of further bookings, and of bookings out of order."""
    paid = cluster.sql("SELECT customer, number FROM payment")
    booked = cluster.sql("SELECT customer, number FROM booking ORDER BY customer, at")
    counts = Counter(booked)
    assert counts.keys() <= set(paid)
    late = sum(one[0] == before[0] and one[1] < before[1] for before, one in zip(booked, booked[1:], strict=False))
    return len(paid), len(set(paid) - counts.keys()), len(booked) - len(counts), late


def run_through_crashes(cluster, pay, hosts):
    for host in hosts:
        cluster.start_worker(host)
    with payments(cluster, pay):
        for victim in ["coordinator", "node1", "coordinator", "node2", "coordinator", "coordinator"] * 2:
            wait_for_more(cluster, "payment", 150)
            wait_for_more(cluster, "booking", 20)
            cluster.crash(victim)
            for host in ["coordinator", *cluster.nodes]:
                cluster.sql("SELECT recover_prepared_transactions()", host)
    wait_for("all jobs have run", lambda: not cluster.has_work(hosts))
    for host in hosts:
        assert cluster.sql("SELECT * FROM queen.verify()", host) == cluster.sql("SELECT * FROM queen.dlq()", host) == []
    paid, lost, twice, late = ledger(cluster)
    print(f"\n{paid} rows, {lost} without their job, {twice} booked twice, {late} out of order")
    return lost, twice, late


def set_up_coordinator(cluster, program=PROGRAM):
    cluster.sql("SELECT queen.grant('push, consume, declare', 'payments', 'shop')")
    return cluster.load(program.replace("node_of(connection, customer), ", "connection, "))


def test_queues_on_each_node_lose_and_repeat_nothing_in_crashes():
    with citus(2, *SLOW_COMMITS) as cluster:
        assert run_through_crashes(cluster, set_up_nodes(cluster)["pay"], cluster.nodes) == (0, 0, 0)
        assert [cluster.sql(FINDING, host) for host in ["coordinator", *cluster.nodes]] == [[], [], []]


def test_queues_on_the_coordinator_lose_and_repeat_nothing_with_two_phase_commit():
    with citus(2, *SLOW_COMMITS) as cluster:
        assert run_through_crashes(cluster, set_up_coordinator(cluster)["pay"], ["coordinator"]) == (0, 0, 0)
        assert cluster.sql(FINDING) == []


def test_the_same_check_catches_a_row_and_a_push_that_commit_separately():
    with citus(2, *SLOW_COMMITS) as cluster:
        pay = set_up_coordinator(cluster, PROGRAM.replace("with connection.transaction():", "if True:"))["pay"]
        lost, twice, _ = run_through_crashes(cluster, pay, ["coordinator"])
        assert lost > 0
        assert twice == 0


def test_a_third_node_keeps_the_order_of_moved_keys_also_behind_a_dead_letter():
    fails = "    if tx.execute('SELECT FROM outage WHERE customer = %s', [customer]).rowcount:\n        raise Fatal('away')\n"
    program = PROGRAM.replace("import job,", "import Fatal, job,").replace("    tx.execute(", f"{fails}    tx.execute(")
    with citus(2) as cluster:
        pay = set_up_nodes(cluster, program)["pay"]
        cluster.psql("""CREATE TABLE outage (customer text PRIMARY KEY); GRANT SELECT ON outage TO shop;
                        SELECT create_distributed_table('outage', 'customer')""")
        old_nodes = list(cluster.nodes)
        for node in old_nodes:
            cluster.start_worker(node)
        with payments(cluster, pay):
            wait_for_more(cluster, "booking", 100)
            cluster.sql(f"INSERT INTO outage SELECT unnest(ARRAY{CUSTOMERS[:12]})")
            blocked = "SELECT count(*) FROM queen.blocked_keys"
            wait_for("keys are blocked", lambda: sum(cluster.sql(blocked, node)[0][0] for node in old_nodes) == 12)

            cluster.create("node3")
            cluster.psql(block("citus_add_node"))
            assert cluster.shell(block("--declare")).wait() == 0
            blocks = "SELECT queen.configure_group('payments', NULL) -> 'blockOnDeadLetter'"
            assert cluster.sql(blocks, "node3") == [(True,)]
            assert cluster.psql(block("rebalance_table_shards()")) == [str(cluster.folder / "node3")]
            wait_for_more(cluster, "payment", 100)

            moved_and_blocked = f"{blocked} WHERE NOT is_on_this_node(partition)"
            moved = sum(cluster.sql(moved_and_blocked, node)[0][0] for node in old_nodes)
            wait_for("only blocked keys are left", lambda: count_moved_keys_with_work(cluster) == moved)
            assert moved > 0
            cluster.sql("DELETE FROM outage")
            for node in old_nodes:
                cluster.sql("SELECT queen.dlq_move_all('payments')", node)
            wait_for("the old nodes have finished the moved keys", lambda: count_moved_keys_with_work(cluster) == 0)
            assert cluster.has_work(["node3"])
            cluster.start_worker("node3")
            wait_for_more(cluster, "payment", 100)
        wait_for("all jobs have run", lambda: not cluster.has_work([*old_nodes, "node3"]))
        paid, *faults = ledger(cluster)
        print(f"\n{paid} rows, {moved} blocked keys moved; lost, twice, out of order: {faults}")
        assert faults == [0, 0, 0]


def test_a_removed_node_keeps_the_order_of_its_keys_and_leaves_no_job_behind():
    with citus(3) as cluster:
        program = set_up_nodes(cluster)
        staying = ["node1", "node2"]
        workers = {node: cluster.start_worker(node) for node in cluster.nodes}
        candidates = f"SELECT c FROM unnest(ARRAY{[f'later-{n}' for n in range(24)]}) c WHERE is_on_this_node(c)"
        later = cluster.sql(candidates, "node3")[0][0]
        with psycopg.connect(cluster.url()) as connection:
            connection.execute("INSERT INTO payment VALUES (%s, 0)", [later])
            program["book"].with_options(key=later, after=86400).enqueue(
                program["node_of"](connection, later), later, 0
            )

        def work_left():
            return {line.split("|")[1] for line in check_before_removal(cluster, "node3")}

        with payments(cluster, program["pay"]):
            wait_for_more(cluster, "booking", 100)
            # The node's worker stops too, so that its keys have a backlog when they move.
            for worker in workers.values():
                stop(worker)
            wait_for_more(cluster, "payment", 100)
            cluster.psql(block("citus_drain_node"))
            wait_for_more(cluster, "payment", 100)
            moved = count_moved_keys_with_work(cluster)
            assert moved > 0
            assert work_left() == {"unsettled", "scheduled"}

            last_worker = cluster.start_worker("node3")
            wait_for("the node has finished its keys", lambda: count_moved_keys_with_work(cluster) == 0)
            for node in staying:
                cluster.start_worker(node)
            assert work_left() == {"scheduled"}
            cluster.sql("""SELECT queen.run_jobs_now('{"queue": "payments", "state": "scheduled"}')""", "node3")
            wait_for("no work is left", lambda: not work_left())
            stop(last_worker)
            cluster.psql(block("citus_remove_node"))
            cluster_sh('stop_cluster "$1" immediate', cluster.folder / "node3")
            wait_for_more(cluster, "payment", 100)
        wait_for("all jobs have run", lambda: not cluster.has_work(staying))
        paid, *faults = ledger(cluster)
        print(f"\n{paid} rows, {moved} keys moved with a backlog; lost, twice, out of order: {faults}")
        assert faults == [0, 0, 0]


def test_the_wait_for_moved_keys_covers_other_tenants_and_queues_without_a_group():
    grant = block("set_config('queen.tenant'")
    tenant = re.search("[0-9-]{36}", grant)[0]
    with citus(2) as cluster:
        pay = set_up_nodes(cluster)["pay"]
        cluster.psql(f"{grant} ALTER ROLE shop SET queen.tenant = '{tenant}'")
        with psycopg.connect(cluster.url(), autocommit=True) as connection:
            for customer in CUSTOMERS:
                pay(connection, customer, 0)
        [(moved,)] = cluster.sql(f"SELECT count(*) FROM unnest(ARRAY{CUSTOMERS}) c WHERE is_on_this_node(c)", "node2")
        cluster.psql("SELECT citus_drain_node('node2', 5432, shard_transfer_mode => 'block_writes')")
        assert count_moved_keys_with_work(cluster) == moved > 0
        assert check_before_removal(cluster, "node2") == [f"{tenant}|unsettled|payments|{moved}"]
        cluster.start_worker("node2")
        wait_for("the node has finished its keys", lambda: count_moved_keys_with_work(cluster) == 0)
        assert cluster.sql("SELECT count(*) FROM booking") == [(moved,)]


@pytest.fixture(scope="module")
def shop():
    with citus(2) as cluster:
        yield cluster, set_up_nodes(cluster)


def stored(cluster, key):
    """Returns the payloads and headers of a key, which must all be on its node."""
    messages = f"""SELECT is_on_this_node('{key}'), payload, headers FROM queen.messages('payments')
                    WHERE partition = '{key}' ORDER BY "offset" """
    has_queue = "SELECT 1 FROM queen.queues WHERE queue = 'payments'"
    rows = [row for node in cluster.nodes if cluster.sql(has_queue, node) for row in cluster.sql(messages, node)]
    assert all(is_here for is_here, *_ in rows)
    return [tuple(row) for _, *row in rows]


def test_python_has_its_options_and_hooks(shop, monkeypatch):
    cluster, program = shop
    monkeypatch.setattr(hooks, "before", [lambda job: job.headers.update(hook=True)])
    book = program["book"].with_options(key="py")
    with psycopg.connect(cluster.url()) as connection:
        node = program["node_of"](connection, "py")
        book.enqueue(node, "py", 0)
        connection.rollback()
        # psycopg prepares a statement after five calls.
        assert len({book.with_options(unique_per_job="x").enqueue(node, "py", 1) for _ in range(12)}) == 1
        book.enqueue_many(node, [{"customer": "py", "number": 2}])
        publish(node, "payments", {"type": "Paid", "payload": {"number": "100% 'é'"}}, key="py")
        assert cancel(node, "payments", book.with_options(after=3600).enqueue(node, "py", 4)) == "cancelled"
    found = [(payload["payload"]["number"], headers) for payload, headers in stored(cluster, "py")]
    assert found == [(number, {"hook": True}) for number in [1, 2, "100% 'é'"]]


def test_python_takes_a_connection_with_another_row_factory(shop):
    cluster, program = shop
    with psycopg.connect(cluster.url(), row_factory=dict_row) as connection:
        program["pay"](connection, "dict", 0)
    assert len(stored(cluster, "dict")) == 1


def test_pushes_after_a_statement_over_several_shards_share_one_transaction_on_their_node(shop):
    cluster, program = shop
    candidates = f"SELECT c FROM unnest(ARRAY{[f'copied-{n}' for n in range(24)]}) c WHERE is_on_this_node(c)"
    customers = [customer for (customer,) in cluster.sql(candidates, "node1")]
    with psycopg.connect(cluster.url()) as connection:
        with connection.cursor().copy("COPY payment FROM STDIN") as copy:
            for customer in customers:
                copy.write_row((customer, 0))
        nodes = [program["node_of"](connection, customer) for customer in customers]
        assert len({node("SELECT pg_current_xact_id()", "") for node in nodes}) == 1
        flow = program["book"].open_flow(nodes[0], customers[0], 1)
        for node, customer in zip(nodes, customers, strict=True):
            program["book"].with_options(key=customer, flow=flow).enqueue(node, customer, 0)
        seal_flow(nodes[0], flow)
    assert [len(stored(cluster, customer)) for customer in customers] == [1] * len(customers)


def test_typescript_has_its_options_and_hooks(shop, tmp_path):
    cluster, _ = shop
    package = ROOT / "clients/typescript"
    program = f"""{block("function nodeOf")}
        import pg from "pg";
        import {{ beforeEnqueue, job, publish }} from "{package}/dist/index.js";
        beforeEnqueue((job) => {{ job.headers.hook = true; }});
        const client = new pg.Client({json.dumps({"host": str(cluster.folder / "coordinator"), "user": "shop", "database": "shop"})});
        await client.connect();
        const [book, node] = [job({{ queue: "payments", name: "book" }}), nodeOf(client, "ts")];
        await client.query("BEGIN");
        await book.enqueue(node, 0, {{ key: "ts" }});
        await client.query("ROLLBACK AND CHAIN");
        for (const n of [1, 1]) await book.enqueue(node, n, {{ key: "ts", uniquePerJob: "x" }});
        await book.enqueueMany(node, [2], {{ key: "ts" }});
        await publish(node, "payments", {{ type: "Paid", payload: 3 }}, {{ key: "ts" }});
        await book.cancel(node, await book.enqueue(node, 4, {{ key: "ts", delay: "1h" }}));
        await client.query("COMMIT");
        await client.end();"""
    (tmp_path / "main.mts").write_text(program)
    (tmp_path / "node_modules").symlink_to(package / "node_modules")
    script = "node_modules/.bin/tsc --noCheck --module nodenext --target es2025 main.mts && node main.mjs"
    subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True, timeout=60)
    found = [(payload["payload"], headers) for payload, headers in stored(cluster, "ts")]
    assert found == [(number, {"hook": True}) for number in [1, 2, 3]]


def test_rust_has_its_options(shop):
    cluster, _ = shop
    script = 'source scripts/test-layers.sh; run_layer "$pg_config" jobs the_function_of_the_guide_for_citus'
    subprocess.run(["bash", "-ec", script], cwd=ROOT, env=os.environ | {"QUEEN_CITUS_URL": cluster.url()}, check=True)
    assert [payload.get("job_type", payload.get("type")) for payload, _ in stored(cluster, "rs")] == ["task", "Paid"]


def test_a_push_on_the_wrong_node_fails(shop):
    cluster, _ = shop
    assert cluster.psql(block("SELECT on_node('ada'")) == ["queued"]
    push = """$$SELECT status FROM queen.push('payments', '1')$$, '{}'"""
    for statement, error in [
        (f"SELECT on_node(c, {push}) FROM unnest('{{ada}}'::text[]) c", "wrong node"),
        (f"SELECT on_node('ada' || left(random()::text, 0), {push})", "wrong node"),
        ("SELECT on_node('ada', 'SELECT 1', ARRAY[random()::text])", "wrong node"),
        (f"DO $do$ BEGIN PERFORM on_node('ada', {push}); END $do$", "wrong node"),
        (
            f"SET plan_cache_mode = force_generic_plan; PREPARE p(text) AS SELECT on_node($1, {push}); EXECUTE p('ada')",
            "wrong node",
        ),
        ("SELECT queen.push('payments', '1')", "has no queues"),
        ("SELECT queen.push('payments', '1', delay => '1 day')", "has no queues"),
        ("SET ROLE shop; SELECT queen.push('payments', '1')", "permission denied"),
    ]:
        with pytest.raises(psycopg.Error, match=error):
            cluster.sql(statement)
    assert cluster.sql("SELECT queue FROM queen.queues UNION ALL SELECT queue FROM queen.timers") == []
    assert "put queen first" not in (cluster.folder / "coordinator/log").read_text()


def test_pushes_to_two_nodes_do_not_deadlock_if_they_are_flushed_in_order(shop):
    cluster, program = shop
    on_first = {cluster.sql(f"SELECT is_on_this_node('{customer}')", "node1")[0][0]: customer for customer in CUSTOMERS}
    customers = sorted(on_first.values())

    def produce(_):
        with psycopg.connect(cluster.url(), options="-c statement_timeout=60s") as connection:
            for number in range(25):
                for customer in customers:
                    node = program["node_of"](connection, customer)
                    program["book"].with_options(key=customer).enqueue(node, customer, number)
                    connection.execute("SELECT on_node(%s, 'SELECT queen.flush()', '{}')", [customer])
                connection.commit()

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(produce, range(4)))
    assert [len(stored(cluster, customer)) for customer in customers] == [100, 100]


# A transaction that has inserted into `gate` waits before its PREPARE, until the test releases the advisory lock.
GATE = """
    SET citus.enable_ddl_propagation = off;
    CREATE TABLE gate (); GRANT INSERT ON gate TO shop;
    CREATE FUNCTION wait_at_gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = '60s'
        AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON gate INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait_at_gate()"""
WAITING_PREPARES = "FROM pg_stat_activity WHERE query LIKE 'PREPARE TRANSACTION%' AND wait_event_type = 'Lock'"


@contextlib.contextmanager
def crossed_commits(*statements):
    """Two transactions push to the same two keys, and each is prepared first on another node. Yields their commits."""
    with citus(2) as cluster, contextlib.ExitStack() as cleanup:
        program = set_up_nodes(cluster)
        own = f"SELECT c FROM unnest(ARRAY{CUSTOMERS}) c WHERE is_on_this_node(c)"
        customers = [cluster.sql(own, node)[0][0] for node in cluster.nodes]
        connections = [cleanup.enter_context(psycopg.connect(cluster.url())) for _ in customers]
        threads = cleanup.enter_context(ThreadPoolExecutor(2))
        gates = [cleanup.enter_context(psycopg.connect(cluster.url(node, "postgres"))) for node in cluster.nodes]
        for node, gate, customer in zip(cluster.nodes, gates, customers, strict=True):
            cleanup.callback(cluster.sql, f"SELECT pg_cancel_backend(pid) {WAITING_PREPARES}", node)
            cluster.sql(GATE, node)
            gate.execute("SELECT pg_advisory_xact_lock(1)")
            program["pay"](connections[0], customer, 0)
        for number, (connection, late) in enumerate(zip(connections, customers, strict=True), 1):
            for customer in customers:
                node = program["node_of"](connection, customer)
                program["book"].with_options(key=customer).enqueue(node, customer, number)
                for statement in statements:
                    node(statement, "")
            program["node_of"](connection, late)("INSERT INTO gate DEFAULT VALUES RETURNING 1", "")
        commits = [threads.submit(connection.commit) for connection in connections]
        prepared = "SELECT count(*) FROM pg_prepared_xacts"
        wait_for("each node has prepared one", lambda: all(cluster.sql(prepared, n) == [(1,)] for n in cluster.nodes))
        for gate in gates:
            gate.rollback()
        yield cluster, customers, commits


def test_no_server_notices_a_deadlock_of_pushes_to_two_nodes():
    with crossed_commits("SELECT set_config('lock_timeout', '0', true)") as (cluster, _, commits):
        # PostgreSQL looks for deadlocks after one second, and Citus every two.
        assert not wait(commits, timeout=10).done
        assert [cluster.sql(f"SELECT count(*) {WAITING_PREPARES}", node) for node in cluster.nodes] == [[(1,)], [(1,)]]


def test_the_lock_timeout_of_the_guide_ends_that_deadlock_and_no_transaction_is_stored_in_part():
    with crossed_commits() as (cluster, customers, commits):
        errors = [commit.exception(timeout=30) for commit in commits]
        assert {type(error) for error in errors if error} == {psycopg.errors.LockNotAvailable}
        committed = [number for number, error in enumerate([None, *errors]) if not error]
        for customer in customers:
            assert [payload["payload"]["number"] for payload, _ in stored(cluster, customer)] == committed
        assert [cluster.sql("SELECT gid FROM pg_prepared_xacts", node) for node in cluster.nodes] == [[], []]
