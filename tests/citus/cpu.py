"""Prints PostgreSQL's CPU time for a payment of docs/guides/citus.md with its job, with one, two and four nodes.

The clusters take turns. PG_CONFIG selects a PostgreSQL in which Citus and queen are installed.
"""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psycopg
from nodes import block, citus

from benches.cpu import cpu_seconds

ROUNDS = 3
PRODUCERS = 8
CUSTOMERS = 256
PAYMENTS = 2048


def insert_only(connection, customer, number):
    with connection.transaction():
        connection.execute("INSERT INTO payment VALUES (%s, %s) ON CONFLICT DO NOTHING", [customer, number])


class Layout:
    def __init__(self, cleanup, nodes):
        self.cluster = cluster = cleanup.enter_context(citus(nodes))
        cluster.psql(block("CREATE FUNCTION on_node"))
        self.pay = cluster.load(block("def pay("))["pay"]
        for node in cluster.nodes:
            cluster.start_worker(node)
        self.connections = [
            cleanup.enter_context(psycopg.connect(cluster.url(), autocommit=True)) for _ in range(PRODUCERS)
        ]
        hosts = ["coordinator", *cluster.nodes]
        self.pids = [int((cluster.folder / host / "data/postmaster.pid").read_text().split()[0]) for host in hosts]
        self.paid = 0

    def measure(self, pay):
        """Returns the µs for each payment on the coordinator, and on all nodes together."""

        def produce(producer):
            for n in range(self.paid + producer, self.paid + PAYMENTS, PRODUCERS):
                pay(self.connections[producer], f"customer-{n % CUSTOMERS}", n)

        before = [cpu_seconds(pid) for pid in self.pids]
        with ThreadPoolExecutor(PRODUCERS) as threads:
            list(threads.map(produce, range(PRODUCERS)))
        self.paid += PAYMENTS
        while self.cluster.has_work(self.cluster.nodes):
            time.sleep(0.5)
        coordinator, *nodes = [
            (cpu_seconds(pid) - was) * 1e6 / PAYMENTS for pid, was in zip(self.pids, before, strict=True)
        ]
        return coordinator, sum(nodes)


def main():
    with ExitStack() as cleanup:
        layouts = {nodes: Layout(cleanup, nodes) for nodes in [1, 2, 4]}
        rounds = [
            {nodes: (*layout.measure(layout.pay), *layout.measure(insert_only)) for nodes, layout in layouts.items()}
            for _ in range(ROUNDS + 1)
        ]
    print("| nodes | coordinator | all nodes | each node | coordinator, without the job | all nodes, without the job |")
    for nodes in layouts:
        # The first round opens the connections.
        coordinator, total, *without = map(statistics.median, zip(*(one[nodes] for one in rounds[1:]), strict=True))
        print(f"| {nodes} |", *(f"{micros:,.0f} |" for micros in [coordinator, total, total / nodes, *without]))


if __name__ == "__main__":
    main()
