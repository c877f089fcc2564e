"""The flush after a transactional test of Django erases only the queues in which something is left."""

from conftest import value, wait_for
from test_django_databases import SETTINGS, shop  # noqa: F401
from test_examples import Project

TESTS = """
from django.db import connection
from django.test import TransactionTestCase
from queen_jobs import publish

class OwnQueues(TransactionTestCase):
    def test_a(self):
        publish(connection, self.id()[-1], {"type": "Placed"})

    test_b = test_c = test_a
"""


async def test_a_queue_is_erased_once_and_an_empty_one_never(shop: Project) -> None:  # noqa: F811
    database, name = shop.database, shop.database.info.dbname
    database.execute(f"CREATE EXTENSION queen; GRANT queen_admin TO {name}")
    database.execute("SELECT queen.configure('empty'), queen.push('dead', '{}')")
    database.execute("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('dead')")
    # Retention leaves only the dead letter in this queue.
    database.execute("""SELECT queen.configure('dead', '{"maxWaitTimeSeconds": 1}')""")
    left = "SELECT ARRAY[sum(messages), sum(dead_letters)] FROM queen.queues"
    await wait_for(lambda: database.execute("SELECT queen.maintain()") and value(database, left) == [0, 1])

    shop.append(SETTINGS, f"DATABASES['default']['TEST'] = {{'NAME': '{name}'}}")
    shop.append("own_queues.py", TESTS)
    shop.run("manage.py", "test", "--keepdb", "own_queues")
    erased = "SELECT array_agg(queue ORDER BY queue) FROM queen.dlq_event WHERE action = 'messages_erased'"
    assert (value(database, erased), value(database, left)) == (["a", "b", "c", "dead"], [0, 0])
