"""Events that arrive over HTTP, and leave as signed requests to their customers' endpoints."""

import base64
import contextlib
import hmac
import json
import ssl
import threading
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random

from servers import Deployment
from tally import PATIENCE_SECONDS, Tally, TrainingFailed

ENDPOINTS = 8
# The first request for one event in this many fails.
FAILURE_INTERVAL = 50


class Receiver(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, secret: bytes, tally: Tally) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.secret = secret
        self.tally = tally
        self.failing = set(range(0, tally.count, FAILURE_INTERVAL))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        signed = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + body
        signature = "v1," + base64.b64encode(hmac.digest(self.server.secret, signed, "sha256")).decode()
        number = json.loads(body)["number"]
        if self.headers["webhook-signature"] != signature:
            self.send_response(401)
        elif number in self.server.failing:
            self.server.failing.discard(number)
            self.send_response(500)
        else:
            self.server.tally.add(number)
            self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextlib.contextmanager
def receiving(deployment: Deployment, secret: bytes, tally: Tally) -> Iterator[str]:
    """Yields the receiver's URL, which has TLS if the broker has."""
    with Receiver(secret, tally) as receiver:
        if security := deployment.security:
            deployment.site.run("auth", "cert", security, "receiver", "--kind", "subscriber", "--host", "127.0.0.1")
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(security / "certs/receiver.pem", security / "certs/receiver.key")
            receiver.socket = context.wrap_socket(receiver.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=receiver.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"{'https' if security else 'http'}://127.0.0.1:{receiver.server_port}"
        finally:
            receiver.shutdown()


def post_events(deployment: Deployment, random: Random, count: int) -> None:
    headers = {"content-type": "application/json"}
    connection = HTTPConnection(deployment.http_address, timeout=PATIENCE_SECONDS)
    if security := deployment.security:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(security / "ca.pem")
        connection = HTTPSConnection(deployment.http_address, timeout=PATIENCE_SECONDS, context=context)
        headers["authorization"] = f"Bearer {(security / 'admin.token').read_text().strip()}"
    with contextlib.closing(connection):
        for number in range(count):
            event = {"topic": "invoice.paid", "value": {"number": number, "note": random.randbytes(150).hex()}}
            request = {"key": f"customer-{random.randrange(ENDPOINTS)}", "messages": [event]}
            connection.request("POST", "/api/v1/queues/events/messages", json.dumps(request).encode(), headers)
            response = connection.getresponse()
            body = response.read()
            if response.status >= 300:
                raise TrainingFailed(f"a put over HTTP has failed with {response.status}: {body.decode()}")


def signed(deployment: Deployment, random: Random) -> None:
    tally = Tally(deployment.scaled(2000))
    secret = random.randbytes(32)
    secret_file = deployment.site.directory / "webhook.secret"
    secret_file.touch(0o600)
    secret_file.write_bytes(b"whsec_" + base64.b64encode(secret))
    deployment.run("create", "events", "--partitions", "4")
    with receiving(deployment, secret, tally) as url:
        for number in range(ENDPOINTS):
            endpoint = [f"--address={url}/{number}", f"--secret-file={secret_file}", f"--match=hq-key=customer-{number}"]
            ordering = ["partition", "key", "none"][number % 3]
            deployment.run("add_subscriber", "events", f"customer-{number}", *endpoint, "--from=earliest", "--retry-min=20ms", "--ordering", ordering)
        post_events(deployment, random, tally.count)
        tally.wait()
