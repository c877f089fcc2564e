"""A sidecar with a new database. PGHOST, PGPORT and PGUSER name the cluster and a superuser."""

import base64
import contextlib
import hmac
import http.client
import json
import os
import subprocess
import tempfile
import time
import uuid
from pathlib import Path

SECRET = "a secret of the tests, with 32 bytes or more"
ENCRYPTION_KEY = "replay:" + "0123456789abcdef" * 4
ENVIRONMENT = {
    "QUEEN_BIND_ADDR": "127.0.0.1",
    "PORT": "0",
    "QUEEN_POOL_SIZE": "4",
    "QUEEN_DATABASE_WAIT_SECONDS": "60",
    "JWT_ENABLED": "true",
    "JWT_SECRET": SECRET,
    # Without housekeeping, only requests change the state.
    "QUEEN_RUN_REPLAYS": "false",
    # No message arrives while a pop waits.
    "POP_MAX_TIMEOUT_MS": "200",
}


def admin_token(subject):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = [{"alg": "HS256", "typ": "JWT"}, {"sub": subject, "role": "admin"}]
    signed = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (signed + b"." + encode(hmac.digest(SECRET.encode(), signed, "sha256"))).decode()


ADA, GRACE = admin_token("ada"), admin_token("grace")


class Server:
    def __init__(self, psql, database):
        self.psql, self.database, self.connection = psql, database, None

    def sql(self, statement, database=None):
        command = [self.psql, "-XqAt", "-v", "ON_ERROR_STOP=1", "-d", database or self.database, "-c", statement]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def send(self, method, target, body="", token=ADA):
        """Returns the status, and the body if it is JSON."""
        self.connection.request(method, target, body.encode() or None, {"Authorization": f"Bearer {token}"})
        response = self.connection.getresponse()
        text = response.read()
        try:
            return response.status, json.loads(text)
        except (ValueError, RecursionError):
            return response.status, None


@contextlib.contextmanager
def running(program, psql, database=None):
    """A given database has the extension, and a login of its own name."""
    name = database or f"replay_{uuid.uuid4().hex}"
    server = Server(psql, name)
    if not database:
        server.sql(f"CREATE DATABASE {name}", "postgres")
        server.sql(f"CREATE EXTENSION queen; CREATE ROLE {name} LOGIN IN ROLE queen_sidecar")
    server.sql(f"ALTER DATABASE {name} SET queen.encryption_keys = '{ENCRYPTION_KEY}'")
    url = f"host={os.environ['PGHOST']} port={os.environ['PGPORT']} user={name} dbname={name}"
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "log")
        environment = {**ENVIRONMENT, "DATABASE_URL": url, "FILE_BUFFER_DIR": f"{folder}/buffer"}
        with log.open("w") as output:
            process = subprocess.Popen([program, "serve"], env=environment, stdout=output, stderr=output)
        try:
            server.connection = http.client.HTTPConnection(address_of(process, log), timeout=120)
            yield server
        finally:
            process.kill()
            process.wait()
    server.sql(f"DROP DATABASE {name} WITH (FORCE)", "postgres")


def address_of(process, log):
    """Waits until the sidecar listens."""
    deadline = time.monotonic() + 60
    while process.poll() is None and time.monotonic() < deadline:
        for line in log.read_text().splitlines(keepends=True):
            if '"listening"' in line and line.endswith("\n"):
                return json.loads(line)["address"]
        time.sleep(0.02)
    raise SystemExit(f"the sidecar does not listen:\n{log.read_text()}")
