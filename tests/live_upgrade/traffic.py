"""The producers, and the consumer over HTTP."""

import http.client
import json
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

import psycopg
from ledger import PUBLISH, entry

TIMEOUT_SECONDS = 30
POP = "/api/v1/pop/queue/web?consumerGroup=web&subscriptionMode=all&batch=1&leaseSeconds=10&wait=true&timeout=500"


class Loop(threading.Thread):
    """Calls a step with the numbers from 0, and repeats a number until its step succeeds."""

    def __init__(self, step: Callable[[int], None], pause_seconds: float) -> None:
        super().__init__(daemon=True)
        self.step, self.pause_seconds = step, pause_seconds
        self.done, self.longest_wait = 0, 0.0
        self.stopping = threading.Event()
        self.start()

    def run(self) -> None:
        last_success = time.monotonic()
        while not self.stopping.wait(self.pause_seconds):
            try:
                self.step(self.done)
            except (psycopg.Error, OSError, http.client.HTTPException):
                time.sleep(0.1)
                continue
            self.done += 1
            self.longest_wait = max(self.longest_wait, time.monotonic() - last_success)
            last_success = time.monotonic()

    def stop(self) -> None:
        self.stopping.set()
        self.join()


class SqlProducer:
    """Publishes to the queue `shop`."""

    def __init__(self, url: str) -> None:
        self.url, self.connection = url, psycopg.connect(url, autocommit=True)

    def publish(self, n: int) -> None:
        if self.connection.closed:
            self.connection = psycopg.connect(self.url, autocommit=True)
        self.connection.execute(PUBLISH, entry(n) | {"event": json.dumps(entry(n) | {"type": "entry"})})


class HttpClient:
    """Pushes to the queue `web` and consumes it, through the sidecar on a port of 127.0.0.1."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.pushes: Counter[str] = Counter()
        self.deliveries: Counter[int] = Counter()
        self.bookings: list[tuple[int, int]] = []
        self.acknowledged: set[int] = set()
        # Deliveries after an acknowledgment that was not confirmed. HTTP has no `once`, so a consumer must expect those.
        self.repeats = 0

    def send(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Return the answer, or raise OSError."""
        status, text = self.send(method, path, body)
        if status >= 300:
            raise OSError(f"{path} answers {status}")
        return json.loads(text or "{}")

    def push(self, n: int) -> None:
        item = {"queue": "web", "partition": entry(n)["key"], "payload": entry(n), "transactionId": f"entry-{n}"}
        [answer] = self.call("POST", "/api/v1/push", {"items": [item]})
        if answer["status"] not in ("queued", "duplicate", "buffered"):
            raise OSError(f"a push is {answer['status']}")
        self.pushes[answer["status"]] += 1

    def consume(self, _: int) -> None:
        for message in self.call("GET", POP).get("messages", []):
            n = message["data"]["n"]
            self.deliveries[n] += 1
            ack = {name: message[name] for name in ("transactionId", "partitionId", "leaseId", "consumerGroup")}
            if message["data"]["fails"] and self.deliveries[n] == 1:
                self.call("POST", "/api/v1/ack", ack | {"status": "failed", "error": "the first attempt fails"})
                continue
            if n in self.acknowledged or all(n != booked for booked, _ in self.bookings):
                self.bookings.append((n, self.deliveries[n]))
            else:
                self.repeats += 1
            [answer] = self.call("POST", "/api/v1/ack", ack | {"status": "completed"})
            if answer["success"]:
                self.acknowledged.add(n)

    def metrics(self) -> set[str]:
        """Return the names of the metrics for Prometheus."""
        lines = self.send("GET", "/metrics/prometheus")[1].decode().splitlines()
        return {line.split()[2] for line in lines if line.startswith("# TYPE ")}

    def statuses(self) -> dict[str, int]:
        """Return the status of `configure`, and of each route that only reads, and has no parameter in its path."""
        paths = self.call("GET", "/openapi.json")["paths"]
        reading = [path for path in paths if "get" in paths[path] and "{" not in path and path != "/api/v1/pop"]
        statuses = {f"GET {path}": self.send("GET", path)[0] for path in reading}
        options = {"queue": "probe", "options": {"leaseTime": 30}}
        return statuses | {"POST /api/v1/configure": self.send("POST", "/api/v1/configure", options)[0]}
