"""A worker on the queue `jobs`, with a task for each state of a job. A line on standard input ends the exports."""

import sys
import threading

import hqueue_sdk
from hqueue_sdk.tasks import Tasks

tasks = Tasks("jobs")
finish = threading.Event()


@tasks.task
def export() -> None:
    finish.wait()


@tasks.task
def sync() -> None:
    raise hqueue_sdk.Busy("rate limit", retry_after=1800)


@tasks.task(expires=1)
def login_code() -> None:
    pass


@tasks.task
def newsletter() -> None:
    pass


def wait_for_line() -> None:
    sys.stdin.readline()
    finish.set()


threading.Thread(target=wait_for_line, daemon=True).start()
tasks.run(concurrency=8)
