"""A Django project that uses what commit e569285 added to the backend and its worker. Frozen: do not edit.

program.py runs it, with an empty broker in HQUEUE_CONNECT. With arguments, it is the project's manage.py.
"""

import asyncio
import functools
import importlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import django
import hqueue_sdk
import hqueue_sdk.django
from django.conf import settings
from django.core.management import execute_from_command_line

# Only a failing run waits this long. It is shorter than the limit in program.py, so that the worker is stopped.
WAIT = 80
POLICY = {"attempts": 3, "retry_min": 0.001, "retry_max": 0.002, "timeout": WAIT, "expires": 3600, "missed": "skip"}
OPTIONS = {
    "partitions": 1,
    "subscription": {"max-attempts": 1},
    "policies": {"__main__.welcome": POLICY},
    "schedules": {"__main__.tick": {"every": 1}, "__main__.leap": {"cron": "0 3 29 2 *", "time_zone": "Europe/Berlin"}},
}
BACKPORT = ["django_tasks"] if django.VERSION < (6, 0) else []

settings.configure(
    INSTALLED_APPS=["hqueue_sdk.django", *BACKPORT],
    TASKS={"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "OPTIONS": OPTIONS}},
)
django.setup()
framework = importlib.import_module("django_tasks" if BACKPORT else "django.tasks")


def report(**values: object) -> None:
    os.write(1, f"report {json.dumps(values)}\n".encode())


def with_session(function: Callable[..., None]) -> Callable[..., None]:
    """Adds one argument, and reads and replaces another."""

    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> None:
        function("session", args[0].upper(), **kwargs)

    return wrapper


@framework.task(takes_context=True)
def welcome(context: Any, to: str) -> None:
    if context.attempt < 3:
        raise RuntimeError("on purpose")
    report(welcome=[to, context.task_result.id, context.task_result.kwargs])


@framework.task
@with_session
def bill(session: str, tenant: str, amount: int) -> None:
    report(bill=[session, tenant, amount])


@framework.task
def tick() -> None:
    report(tick=os.getpid())


@framework.task
def leap() -> None:
    pass


def run_worker() -> dict[str, Any]:
    """Returns what the tasks have reported."""
    seen: dict[str, Any] = {}
    flags = ["--processes=2", "--concurrency=1", "--max-jobs=1000", f"--drain-timeout={WAIT}"]
    with subprocess.Popen([sys.executable, __file__, "hqueue_worker", *flags], stdout=subprocess.PIPE, text=True) as worker:
        signal.signal(signal.SIGALRM, lambda *_: worker.kill())
        signal.alarm(WAIT)
        for line in worker.stdout:
            if line.startswith("report "):
                seen.update(json.loads(line.removeprefix("report ")))
            if seen.keys() == {"welcome", "bill", "tick"}:
                break
        worker.terminate()
        assert worker.wait() == 0, seen
    assert seen["tick"] != worker.pid
    return seen


def main() -> None:
    with hqueue_sdk.django.key("acme"):
        billed = asyncio.run(bill.aenqueue("acme", amount=5))
        with hqueue_sdk.django.key(None):
            welcomed = welcome.enqueue("ann")
    assert welcomed.id.startswith("hq-any-"), welcomed.id
    assert len(welcomed.id) == 39, welcomed.id

    with hqueue_sdk.connect() as client:
        jobs = {job.headers["django-task-id"].decode(): job for job in client.queue("default").scan()}
    assert jobs[billed.id].key == "acme"
    assert jobs[welcomed.id].key == welcomed.id

    seen = run_worker()
    assert seen["welcome"] == ["ann", welcomed.id, {"to": "ann"}], seen
    assert seen["bill"] == ["session", "ACME", 5], seen


if sys.argv[1:]:
    execute_from_command_line()
else:
    main()
