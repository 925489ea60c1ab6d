"""A worker on the queue `jobs`, with a task for each state of a job. A line on standard input ends exports and failures."""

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


@tasks.task
def welcome() -> None:
    pass


@tasks.task(attempts=1)
def invoice(customer: str) -> None:
    charge_card(customer)


@tasks.task(retry_min=3600, retry_max=3600)
def refund(customer: str) -> None:
    charge_card(customer)


@tasks.task
def reject() -> None:
    raise hqueue_sdk.Reject("never")


def charge_card(customer: str) -> None:
    if not finish.is_set():
        raise ValueError(f"no card for {customer}")


def wait_for_line() -> None:
    sys.stdin.readline()
    finish.set()
    print("done", flush=True)


threading.Thread(target=wait_for_line, daemon=True).start()
tasks.run(concurrency=8)
