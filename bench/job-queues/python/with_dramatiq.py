"""Dramatiq on Redis. It acknowledges a job after it has run, and stores no results by default."""

import os
import platform
import sys

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from job import run_job
from producer import serve_loads
from settings import CONCURRENCY, URL, is_producer

WORKER_ENVIRONMENT = {
    # The worker sleeps for 5 ms or more whenever its prefetch is full, so the default of two jobs per thread holds back short jobs.
    "dramatiq_queue_prefetch": str(64 * CONCURRENCY),
    # The longest pause between polls, 1,000 ms by default. A much shorter one would make the idle worker disturb the other systems.
    "dramatiq_worker_timeout": "200",
}

dramatiq.set_broker(RedisBroker(url=URL))
actor = dramatiq.actor(run_job)


def enqueue_many(numbers: range, work_ms: int) -> None:
    # A group makes a round trip for each job, but Dramatiq has no other bulk call.
    dramatiq.group(actor.message(number, work_ms) for number in numbers).run()


def work() -> None:
    command = [sys.executable, "-m", "dramatiq", "with_dramatiq", "--path", os.path.dirname(__file__)]
    concurrency = ["--processes", "1", "--threads", str(CONCURRENCY)]
    os.execve(sys.executable, [*command, *concurrency], os.environ | WORKER_ENVIRONMENT)


if __name__ == "__main__":
    if is_producer():
        serve_loads(f"Dramatiq {dramatiq.__version__} on Python {platform.python_version()}", actor.send, enqueue_many)
    else:
        work()
