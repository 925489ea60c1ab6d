"""A Django project that sets every option of the backend and its worker at commit c9cccdb. Frozen: do not edit.

program.py runs it with the broker's URL. It needs its own process, because Django's settings are global.
"""

import importlib
import os
import signal
import sys
from datetime import timedelta

import django
from django.conf import settings
from django.core.management import call_command
from django.utils import timezone

OPTIONS = {
    "connect": {"url": sys.argv[1]},
    "queue_prefix": "shop-",
    "partitions": 1,
    "ttl": timedelta(days=1),
    "retry_for": 60,
    "outbox": None,
    "imports": ["json"],
    "subscription": {"retry-max": "5m"},
}
BACKPORT = ["django_tasks"] if django.VERSION < (6, 0) else []

settings.configure(
    INSTALLED_APPS=["hqueue_sdk.django", *BACKPORT],
    TASKS={"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "QUEUES": ["default", "mail"], "OPTIONS": OPTIONS}},
)
django.setup()
framework = importlib.import_module("django_tasks" if BACKPORT else "django.tasks")
seen = []


@framework.task(queue_name="mail", takes_context=True)
def welcome(context, to):
    seen.append((to, context.attempt, context.task_result.id))
    os.kill(os.getpid(), signal.SIGTERM)


call_command("check")
welcome.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("bob")
result = welcome.enqueue("ann")
call_command("hqueue_worker", "--backend=default", "--queue=mail", "--concurrency=1", "--drain-timeout=60")
assert seen == [("ann", 1, result.id)], seen
