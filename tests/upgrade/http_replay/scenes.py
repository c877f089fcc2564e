"""The state that a request finds. A request names its parts by placeholders, such as <queue> and <leaseId>.

All reads share one scene. Every other request gets its own queue and group, so it does not depend on whether an earlier
one was accepted. The frozen answers belong to these scenes: give a new operation a new step, and leave the others.
"""

import json
import re

from server import ADA, GRACE

API = "/api/v1"
NO_SUCH_ID = "0190aaaa-0000-7000-8000-000000000000"
IDS = ["partitionId", "transactionId", "leaseId", "id", "fingerprint", "planId", "messageId", "flowId", "previewId"]
PAYLOAD = {"n": 1, "order": 1007, "job_type": "mail"}


class Scene:
    def __init__(self, server, number):
        self.server = server
        self.values = dict.fromkeys(IDS, NO_SUCH_ID)
        self.values.update(queue=f"shop.orders-{number}", group=f"billing-{number}", namespace=f"shop-{number}")
        self.values.update(partition="p", task="orders", timerKey="k", traceName="n", name="nightly")

    def fill(self, text):
        return re.sub(r"<(\w+)>", lambda found: self.values.get(found[1], found[0]), text)

    def call(self, method, path, body=None, token=ADA):
        text = "" if body is None else self.fill(json.dumps(body))
        status, answer = self.server.send(method, self.fill(API + path), text, token)
        assert status < 300, f"cannot prepare a scene: {method} {path} {text} answered {status} {answer}"
        return answer

    def sql(self, statement):
        return self.server.sql(self.fill(statement))

    def configure(self, **options):
        body = {"queue": "<queue>", "namespace": "<namespace>", "task": "<task>", "options": options}
        self.call("POST", "/configure", body)

    def push(self, count=1):
        item = {"queue": "<queue>", "partition": "<partition>", "payload": PAYLOAD, "headers": {"h": "1"}}
        self.call("POST", "/push", {"items": [item] * count})

    def pop(self, query="leaseSeconds=3600"):
        answer = self.call("GET", f"/pop/queue/<queue>?consumerGroup=<group>&subscriptionMode=all&batch=1&{query}")
        return answer["messages"][0]

    def backlog(self):
        self.push(2)
        self.pop("autoAck=true")

    def lease(self):
        self.push()
        message = self.pop()
        self.values.update({name: message[name] for name in ["partitionId", "transactionId", "leaseId"]})

    def dead_letter(self):
        self.lease()
        ack = {name: f"<{name}>" for name in ["partitionId", "transactionId", "leaseId"]}
        self.call("POST", "/ack", {**ack, "consumerGroup": "<group>", "status": "dlq", "error": "no sku"})

    def known_dead_letter(self):
        self.dead_letter()
        records = self.call("GET", "/dlq/list?queue=<queue>")["records"]
        [record] = [record for record in records if record["transactionId"] == self.values["transactionId"]]
        self.values.update(id=record["id"], fingerprint=record["fingerprint"])

    def discard_request(self):
        body = {"filter": {"queue": "<queue>"}, "cause": "test", "note": "n"}
        self.values["id"] = self.call("POST", "/dlq/discard-requests", body, GRACE)["requestId"]

    def trace(self):
        body = {"partitionId": "<partitionId>", "transactionId": "<transactionId>", "traceNames": ["<traceName>"]}
        self.call("POST", "/traces", {**body, "data": {"a": 1}})

    def pause_group(self):
        self.call("POST", "/consumer-groups/<group>/queues/<queue>/pause", {"reason": "r"})

    def timer(self):
        timer = {"op": "schedule", "queue": "<queue>", "timerKey": "<timerKey>", "txn": "t", "payload": "MQ=="}
        self.call("POST", "/timers", {"operations": [{**timer, "delayMs": 86_400_000}]})

    def schedule(self):
        self.call("PUT", "/schedules/<queue>/<name>", {"cron": "0 0 29 2 *", "payload": PAYLOAD})

    def delayed_job(self):
        self.values["messageId"] = self.sql("SELECT message_id FROM queen.push('<queue>', '1', delay => '1 day')")

    def job_with_result(self):
        self.push()
        message = self.pop()
        self.values["messageId"] = message["id"]
        self.sql(f"SELECT queen.ack_with_result('{message['leaseId']}', '{message['transactionId']}', '1')")

    def flow(self):
        self.values["flowId"] = self.sql("SELECT queen.open_flow('<queue>', '1')")
        self.sql("SELECT queen.push_to_flow('<flowId>', '<queue>', '1')")

    def plan(self, **selection):
        body = {"reason": "r", "remediation": "r", **(selection or {"filter": {"queue": "<queue>"}})}
        self.values["planId"] = self.call("POST", "/dlq/plans", body, GRACE)["planId"]

    def repair_plan(self):
        self.known_dead_letter()
        self.plan(ids=["<id>"], repair={"n": 2})

    def require_approval(self):
        self.configure(requireApproval=True)

    def run_plan(self):
        self.call("POST", "/dlq/plans/<planId>/run")

    def pause_plan(self):
        self.call("POST", "/dlq/plans/<planId>/pause")

    def end_canary(self):
        self.sql("UPDATE queen.replay_plan SET state = 'canary_done' WHERE state = 'running'")

    def preview(self, body):
        """A confirmation repeats the body of its preview."""
        status, answer = self.server.send("POST", f"{API}/previews", self.fill(body))
        if status == 200:
            self.values["previewId"] = answer["previewId"]

    def fill_all_lists(self):
        Scene(self.server, "lagging").backlog()
        # This lag lies between the thresholds that requests name and the default of an hour.
        self.sql("UPDATE queen.segment SET created_at = created_at - interval '20 minutes'")
        self.configure()
        self.known_dead_letter()
        self.repair_plan()
        self.known_dead_letter()
        self.trace()
        note = {"queue": "<queue>", "group": "<group>", "fingerprint": "<fingerprint>", "note": "n"}
        self.call("POST", "/dlq/notes", note)
        self.push(4)
        self.pop("autoAck=true")
        self.values["leaseId"] = self.pop()["leaseId"]
        self.timer()
        self.schedule()
        self.delayed_job()
        self.sql("""SELECT queen.report_worker('w', '<group>', '{<queue>}', '{"leases": ["<leaseId>"]}')""")
        self.flow()


# The first pattern that an operation matches gives the steps of its scene.
STEPS = [
    (r"/pop$", [Scene.configure, Scene.backlog]),
    (r"/previews/.*/confirm", [Scene.backlog]),
    (r"/pop/", [Scene.backlog]),
    (r"/result/reveal$", [Scene.job_with_result]),
    (r"/dlq/.*/reveal$", [Scene.known_dead_letter]),
    (r"/(ack|ack/batch|extend|transaction|traces|reveal)$", [Scene.lease]),
    (r"/discard-requests/", [Scene.dead_letter, Scene.discard_request]),
    (r"/plans/.*/approve", [Scene.require_approval, Scene.dead_letter, Scene.plan]),
    (r"/plans/.*/send-repair", [Scene.repair_plan]),
    (r"/plans/.*/pause", [Scene.dead_letter, Scene.plan, Scene.run_plan]),
    (r"/plans/.*/resume", [Scene.dead_letter, Scene.plan, Scene.run_plan, Scene.pause_plan]),
    (r"/plans/.*/widen", [Scene.dead_letter, Scene.plan, Scene.run_plan, Scene.end_canary]),
    (r"/plans/", [Scene.dead_letter, Scene.plan]),
    (r"/dlq/", [Scene.known_dead_letter]),
    (r"/dlq$|/messages/", [Scene.dead_letter]),
    (r"/consumer-groups/.*/resume", [Scene.backlog, Scene.pause_group]),
    (r"/consumer-groups/", [Scene.backlog]),
    (r"/resources/queues/", [Scene.push]),
    (r"DELETE .*/timers/", [Scene.timer]),
    (r"(DELETE|POST) .*/schedules/", [Scene.schedule]),
    (r"/jobs/", [Scene.delayed_job]),
    (r"/flows/", [Scene.flow]),
]


def is_read(operation):
    return operation.startswith("GET ") and not operation.startswith(f"GET {API}/pop")


def phase(operation):
    """Reads come first, while lists hold only their scene. Maintenance comes last, because it stops all scenes."""
    return 0 if is_read(operation) else 2 if "/system/maintenance" in operation else 1


def scene_for(server, operation, number):
    scene = Scene(server, number)
    if phase(operation) == 1:
        for step in next((steps for pattern, steps in STEPS if re.search(pattern, operation)), []):
            step(scene)
    return scene
