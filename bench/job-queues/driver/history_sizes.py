"""The cases of `history` that measure its size when each call has one job, and over several TTLs."""

import threading
import time
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import hqueue_sdk
import wording
from history_bed import QUEUE, SUBSCRIBER, Application, Broker
from programs import Load

SINGLE_COLUMNS = ["Jobs", "History per job"]
# At 200 per second, each job has finished before the next is enqueued.
SINGLE_INTERVAL_US = 5000
GROWTH_PERIODS = 6
GROWTH_COLUMNS = ["TTL", "Period", *(f"Period {number}" for number in range(1, GROWTH_PERIODS + 1))]
# One second of single enqueues.
GROWTH_LOAD = Load(jobs=500, callers=4, interval_us=2000)


class Endpoint(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(HTTPStatus.NO_CONTENT)
        self.end_headers()


def single_jobs(broker: Broker, jobs: int) -> Iterator[list[str]]:
    application = Application(broker, JOBS_CONCURRENCY=1)
    # A backlog that waits for the worker's start would share calls.
    application.fill(1)
    application.finish()
    application.producer.enqueue(Load(jobs - 1, callers=1, interval_us=SINGLE_INTERVAL_US))
    application.finish()
    yield [f"{jobs:,} jobs, one at a time", bytes_per_job(broker, jobs)]


def single_webhooks(broker: Broker, jobs: int) -> Iterator[list[str]]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Endpoint) as server, hqueue_sdk.connect(broker.url) as client:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            broker.command("create", QUEUE, "--partitions", "4", "--ttl", "7d")
            broker.command("add_subscriber", QUEUE, SUBSCRIBER, "--address", f"http://127.0.0.1:{server.server_port}/events")
            queue = client.queue(QUEUE)
            for _ in range(jobs):
                queue.put("event", b"{}")
                time.sleep(SINGLE_INTERVAL_US / 1e6)
            broker.wait_until_drained()
        finally:
            server.shutdown()
    yield [f"{jobs:,} webhooks, one at a time", bytes_per_job(broker, jobs)]


def bytes_per_job(broker: Broker, jobs: int) -> str:
    # A graceful stop writes what is still in memory.
    broker.restart()
    return f"{wording.rounded(broker.history_bytes() / jobs)} B"


def growth(broker: Broker, ttl_seconds: int, seconds: int) -> Iterator[list[str]]:
    """Gives the largest size in each period, because the history is deleted in steps."""
    broker.command("create", QUEUE, "--partitions", "4", "--ttl", f"{ttl_seconds}s")
    application = Application(broker)
    period_seconds = max(1, seconds // GROWTH_PERIODS)
    peaks = []
    for _ in range(GROWTH_PERIODS):
        peak = 0
        for _ in range(period_seconds):
            application.producer.enqueue(GROWTH_LOAD)
            peak = max(peak, broker.history_bytes())
        peaks.append(f"{peak / 1024:,.0f} KiB")
    application.finish()
    yield [f"{ttl_seconds} s", f"{period_seconds} s", *peaks]
