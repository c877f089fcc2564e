"""Prints items for `queen.push_items`: what the CloudEvents SDK writes in both modes, for two types."""

import json

from cloudevents.core.bindings import http, kafka
from cloudevents.core.v1.event import CloudEvent

items = []
for kind in ("com.example.other", "com.example.paid"):
    for name, write in (
        ("structured", http.to_structured_event),
        ("binary", http.to_binary_event),
        ("kafka", kafka.to_binary_event),
    ):
        attributes = {
            "type": kind,
            "source": "/shop",
            "id": name,
            "specversion": "1.0",
            "datacontenttype": "application/json",
        }
        message = write(CloudEvent(attributes, {"id": name, "type": "card"}))
        headers = {key: value if isinstance(value, str) else value.decode() for key, value in message.headers.items()}
        body = message.value if name == "kafka" else message.body
        items.append(f'{{"queue": "analytics", "headers": {json.dumps(headers)}, "payload": {body.decode()}}}')
print(f"[{', '.join(items)}]")
