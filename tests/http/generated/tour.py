"""Takes a message through its life with a client from openapi-python-client. generated_clients.rs checks the result."""

import importlib
import os
import re
from pathlib import Path

from queen_client import Client
from queen_client.api.dead_letters import list_dead_letters, replay_dead_letter
from queen_client.api.messages import ack, pop_queue, push
from queen_client.api.queues import configure
from queen_client.models import Ack, Configure, Error, Options, PushBody, PushItem

client = Client(os.environ["QUEEN_URL"], raise_on_unexpected_status=True)


def answer(**how):
    [message] = pop_queue.sync("orders", client=client, consumer_group="billing", batch=1).messages
    assert message.data == {"order": 1}
    body = Ack(message.transaction_id, message.partition_id, lease_id=message.lease_id, consumer_group="billing", **how)
    [result] = ack.sync(client=client, body=body)
    assert result.success


configure.sync(client=client, body=Configure("orders", options=Options(lease_time=120)))
[pushed] = push.sync(client=client, body=PushBody([PushItem("orders", {"order": 1}, partition="ada")]))
assert pushed.status == "queued"
answer(status="dlq", error="card declined")
[dead] = list_dead_letters.sync(client=client, queue="orders").messages
assert dead.error_message == "card declined"

modules = {file.stem: ".".join(file.with_suffix("").parts) for file in Path("queen_client/api").glob("*/[!_]*.py")}
assert len(modules) == int(os.environ["OPERATIONS"])
operations = {name: importlib.import_module(module) for name, module in modules.items()}
for read in os.environ["READS"].split():
    name, *arguments = read.split(":")
    result = operations[re.sub("(?=[A-Z])", "_", name).lower()].sync(*arguments, client=client)
    assert result is not None and not isinstance(result, Error), (name, result)

assert replay_dead_letter.sync(dead.id, client=client).success
answer(status="completed")
assert pop_queue.sync_detailed("orders", client=client, consumer_group="billing").status_code == 204
assert isinstance(push.sync(client=client, body=PushBody([PushItem("", 1)])), Error)
