"""HQueue through the tasks of its Python SDK, with their defaults."""

import platform

import hqueue_sdk
from hqueue_sdk.tasks import Tasks
from job import run_job
from producer import serve_loads
from settings import CONCURRENCY, URL, is_producer

tasks = Tasks("jobs", client=hqueue_sdk.connect(URL))
task = tasks.task(run_job)


def enqueue_many(numbers: range, work_ms: int) -> None:
    tasks.enqueue_many(task.job(number, work_ms) for number in numbers)


if __name__ == "__main__":
    if is_producer():
        serve_loads(f"HQueue's SDK on Python {platform.python_version()}", task.enqueue, enqueue_many)
    else:
        tasks.run(concurrency=CONCURRENCY)
