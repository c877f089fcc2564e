"""The services that the failing programs call, on 127.0.0.1: services.py HTTP_PORT TLS_PORT REFUSING_PORT..."""

import json
import socket
import ssl
import struct
import sys
import threading
import time
import uuid
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Service(BaseHTTPRequestHandler):
    """The header X-Fault chooses the fault, so that the URL, which many errors quote, does not reveal it."""

    def do_GET(self) -> None:
        match self.headers["X-Fault"]:
            case "slow":
                time.sleep(5)
            case "reset":
                self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                socket.close(self.connection.detach())
            case "loop":
                self.answer(302, "", Location=self.path)
            case "html":
                self.answer(200, f"<!DOCTYPE html><title>Maintenance</title><p>{self.path} is back soon")
            case status:
                problem = HTTPStatus(int(status))
                self.answer(problem, json.dumps({"error": problem.name.lower(), "request_id": str(uuid.uuid4())}))

    def answer(self, status: int, body: str, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body.encode())), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        pass


http_port, tls_port, *refusing_ports = map(int, sys.argv[1:])

# A socket that is bound and does not listen refuses connections, and keeps other programs off its port.
refusing = [socket.socket() for _ in refusing_ports]
for held, port in zip(refusing, refusing_ports, strict=True):
    held.bind(("127.0.0.1", port))

plain, secure = (ThreadingHTTPServer(("127.0.0.1", port), Service) for port in (http_port, tls_port))
self_signed = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
self_signed.load_cert_chain("certificate.pem", "key.pem")
secure.socket = self_signed.wrap_socket(secure.socket, server_side=True)
threading.Thread(target=secure.serve_forever, daemon=True).start()
Path("ready").touch()
plain.serve_forever()
