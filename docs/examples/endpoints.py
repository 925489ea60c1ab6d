import base64
import hmac
import json
import secrets
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from typing import Any
from urllib.request import Request, urlopen

QUEUES = "http://127.0.0.1:9191/api/v1/queues"
OPTIONS = {
    "ordering": "none",
    "retry-min": "5s",
    "retry-max": "1h",
    "max-attempts": "1000000",  # Only the age ends the retries.
    "give-up-after": "3d",
    "notify": "outages",
    "notify-after": "15m",
}
# Never use these for real customers: "any" lets a URL reach your own network.
LOCAL_OPTIONS = {"destinations": "any", "retry-min": "200ms", "notify-after": "1s"}

def call(method: str, path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = Request(f"{QUEUES}/{path}", data, {"Content-Type": "application/json"}, method=method)
    with urlopen(request, timeout=60) as response:
        return json.loads(response.read() or "null")

def new_secret() -> str:
    return "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()

def add_endpoint(name: str, customer: str, url: str, event_types: list[str], secret: str) -> None:
    call("POST", "events/subscribers", {
        "name": name,
        "addresses": [url],
        "match": {"hq-key": customer},
        "topics": event_types,
        "secrets": [secret],
        "options": OPTIONS,
    })

def new_event(event_type: str, data: object) -> dict[str, object]:
    return {
        "topic": event_type,
        "value": {"type": event_type, "data": data},
        "headers": {"content-type": "application/json"},
    }

def send(customer: str, event_type: str, data: object) -> str:
    stored = call("POST", "events/messages", {"key": customer, "messages": [new_event(event_type, data)]})
    return str(stored["job_ids"][0])

def send_test(name: str) -> str:
    result = call("POST", f"events/subscribers/{name}/test", new_event("ping", 0))
    return str(result.get("error") or f"answered {result['status']}")

def state(name: str, job_id: str) -> str:
    return str(call("GET", f"events/jobs/{job_id}?subscriber={name}")["state"])

def retry(name: str, job_id: str) -> bool:
    """Retries one dead event. To retry all of an endpoint's, post {"key": customer} to events/subscribers/{name}/retry-jobs."""
    return bool(call("POST", f"events/jobs/{job_id}/retry?subscriber={name}")["applied"])

def attempts(name: str, only_unsuccessful: bool = False) -> list[dict[str, Any]]:
    """Returns the newest calls to an endpoint. The statuses 429 and 503 have the outcome `busy`, and not `failed`.

    If the reply has a `next_cursor`, pass it as `cursor=` to get the next page. Add `id=` with a `webhook-id` to follow one event.
    GET events/partitions/{partition}/messages/{id} returns the event that a call carried.

    While an endpoint accepts no connection, only the first try is `failed`, and the waiting events have the cause in their state.
    The further tries are `cut_off`. So are the requests that broke on a reused connection, which the customer may have got.
    After a crash of the broker, the list can lack a request that the customer has received.
    """
    outcomes = "&outcome=failed,rejected,busy,cut_off" if only_unsuccessful else ""
    return list(call("GET", f"events/subscribers/{name}/attempts?limit=50{outcomes}")["attempts"])

def replay_last_hour(name: str) -> None:
    """Older events that are still undelivered keep waiting."""
    call("POST", f"events/subscribers/{name}/seek", {"position": "-1h"})

def sign_with(name: str, signing_secrets: list[str]) -> None:
    call("PATCH", f"events/subscribers/{name}", {"secrets": signing_secrets})

def poll_outages(handle: Callable[[str, dict[str, Any]], None]) -> None:
    """A crash can repeat an event, which `handle` can recognize by its `id`."""
    page = call("GET", "outages/subscribers/app/messages?wait=30s")
    for message in page["messages"]:
        handle(message["topic"], json.loads(message["value"]))
    if page["messages"]:
        position = {"partition": page["partition"], "next_id": page["next_id"]}
        call("POST", "outages/subscribers/app/commit", position)

class Customer(BaseHTTPRequestHandler):
    secret = new_secret()
    is_down = False
    has_bug = False
    received: Queue[str] = Queue()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        status = 502 if self.is_down else 422 if self.has_bug else 204 if self.is_signed(body) else 401
        self.send_response(status)
        if status == 422:
            self.send_header("webhook-delivery", "abort-message")  # Spares us three days of retries.
        self.end_headers()
        if status == 204:
            self.received.put(body.decode())

    def is_signed(self, body: bytes) -> bool:
        key = base64.b64decode(self.secret.removeprefix("whsec_"))
        signed = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + body
        expected = "v1," + base64.b64encode(hmac.digest(key, signed, "sha256")).decode()
        return any(hmac.compare_digest(expected, one) for one in self.headers["webhook-signature"].split())

    def log_message(self, format: str, *args: object) -> None:
        pass

def write_to_customer(topic: str, event: dict[str, Any]) -> None:
    print(f"{topic}: {event['subscriber']}")

def demonstrate() -> None:
    server = ThreadingHTTPServer(("127.0.0.1", 9508), Customer)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    add_endpoint("acme-1", "acme", "http://127.0.0.1:9508/hook", ["invoice.paid"], Customer.secret)
    print("test event:", send_test("acme-1"))
    print("received:", Customer.received.get(timeout=30))

    send("globex", "invoice.paid", 1)
    send("acme", "invoice.created", 2)
    send("acme", "invoice.paid", 3)
    print("received:", Customer.received.get(timeout=30))

    while not attempts("acme-1"):
        time.sleep(0.1)
    for attempt in attempts("acme-1"):
        print("attempt:", attempt["at"], attempt["outcome"], attempt.get("status"))

    replay_last_hour("acme-1")
    print("replayed:", Customer.received.get(timeout=30))

    secret = new_secret()
    sign_with("acme-1", [Customer.secret, secret])
    Customer.secret = secret
    sign_with("acme-1", [secret])
    send("acme", "invoice.paid", 4)
    print("with the new secret:", Customer.received.get(timeout=30))

    Customer.is_down = True
    send("acme", "invoice.paid", 5)
    poll_outages(write_to_customer)
    Customer.is_down = False
    poll_outages(write_to_customer)
    print("after the outage:", Customer.received.get(timeout=30))

    Customer.has_bug = True
    job_id = send("acme", "invoice.paid", 6)
    # An event is part of the lag until its dead letter is stored. Before that, a retry gets the status 503.
    while state("acme-1", job_id) != "dead" or call("GET", "events/subscribers/acme-1")["lag_messages"]:
        time.sleep(0.1)
    Customer.has_bug = False
    retry("acme-1", job_id)
    print("retried:", Customer.received.get(timeout=30))

if __name__ == "__main__":
    if "--local" in sys.argv:
        OPTIONS.update(LOCAL_OPTIONS)
    demonstrate()
