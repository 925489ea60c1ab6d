"""Enqueues jobs in the queue `default` through Django, and prints the result id of each by its argument."""

import json
from datetime import timedelta

import django
import hqueue_sdk.django
from django.conf import settings
from django.utils import timezone
from django_tasks import task

settings.configure(INSTALLED_APPS=["django_tasks"], TASKS={"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend"}})
django.setup()


@task
def work(name: str) -> None:
    pass


ids = {}
for key in (None, "acme"):
    for fate in ("finished", "dead", "delayed"):
        name = f"{fate} {key}"
        chosen = work.using(run_after=timezone.now() + timedelta(hours=2)) if fate == "delayed" else work
        with hqueue_sdk.django.key(key):
            ids[name] = chosen.enqueue(name).id
print(json.dumps(ids))
