"""HQueue through the subscribers of its Python SDK."""

import json
import platform

import hqueue_sdk
from job import run_job
from producer import serve_loads
from settings import CONCURRENCY, URL, is_producer


def produce(client: hqueue_sdk.Client) -> None:
    jobs = client.ensure_queue("jobs", partitions=1, ttl=86400)

    def enqueue(number: int, work_ms: int) -> None:
        jobs.put("job", json.dumps({"number": number, "work_ms": work_ms}))

    serve_loads(f"HQueue's SDK on Python {platform.python_version()}", enqueue)


def handle(message: hqueue_sdk.Message) -> None:
    job = message.json()
    run_job(job["number"], job["work_ms"])


def work(client: hqueue_sdk.Client) -> None:
    jobs = client.queue("jobs")
    jobs.subscribe("workers", handle, start="earliest", concurrency=CONCURRENCY, options={"ordering": "none"}).run()


if __name__ == "__main__":
    with hqueue_sdk.connect(URL) as connected:
        if is_producer():
            produce(connected)
        else:
            work(connected)
