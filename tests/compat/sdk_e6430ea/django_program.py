"""A Django project that uses what commit e6430ea added to the backend and its worker. Frozen: do not edit.

program.py runs it, with an empty broker in HQUEUE_CONNECT.
"""

import asyncio
import contextlib
import importlib
import os
import signal
from collections.abc import Iterator
from typing import Any
from uuid import UUID

import django
import hqueue_sdk
import hqueue_sdk.django
from django.conf import settings
from django.core.management import execute_from_command_line

seen: list[object] = []


def set_headers(headers: dict[str, str]) -> None:
    headers["traceparent"] = "request"


@contextlib.contextmanager
def around(message: hqueue_sdk.Message) -> Iterator[None]:
    seen.append(message.headers["traceparent"])
    yield


OPTIONS = {
    "partitions": 1,
    "policies": {"__main__.welcome": {"slots": 1}},
    "set_headers": "__main__.set_headers",
    "around": around,
    "arguments_by_name": True,
    "uuid_ids": True,
}
BACKPORT = ["django_tasks"] if django.VERSION < (6, 0) else []

settings.configure(
    INSTALLED_APPS=["hqueue_sdk.django", *BACKPORT],
    TASKS={"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "OPTIONS": OPTIONS}},
)
django.setup()
framework = importlib.import_module("django_tasks" if BACKPORT else "django.tasks")


@framework.task(takes_context=True)
def welcome(context: Any, to: str) -> None:
    seen.extend([to, hqueue_sdk.django.job_id(context.task_result)])
    os.kill(os.getpid(), signal.SIGTERM)


def main() -> None:
    result = welcome.enqueue("ann")
    assert UUID(result.id).hex == result.id
    job_id = hqueue_sdk.django.job_id(result)
    assert asyncio.run(hqueue_sdk.django.astatus(result.task, job_id)).state == "queued"

    execute_from_command_line(["manage.py", "hqueue_worker", "--in-process", "--log-jobs"])
    assert seen == [b"request", "ann", job_id], seen
    while (state := hqueue_sdk.django.status(welcome, job_id).state) == "running":
        pass
    assert state == "succeeded", state


main()
